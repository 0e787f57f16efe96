// node wasi.mjs MODULE ROOT MEMORY: runs a WASI command with the directory ROOT as /, and saves its memory in the file MEMORY.
import { readFileSync, writeFileSync } from "node:fs";
import { WASI } from "node:wasi";

const [module, root, memory] = process.argv.slice(2);
const wasi = new WASI({ version: "preview1", args: ["program", "-x", ""], env: { A: "b c" }, preopens: { "/": root }, returnOnExit: true });
const instance = new WebAssembly.Instance(new WebAssembly.Module(readFileSync(module)), wasi.getImportObject());
const status = wasi.start(instance);
writeFileSync(memory, new Uint8Array(instance.exports.memory.buffer));
process.exitCode = status;
