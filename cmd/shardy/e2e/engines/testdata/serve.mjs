// Runs metered modules in V8. Each line of the input is a task in JSON, and each line of the output is its result.
import { createInterface } from "node:readline";

const [OK, TRAP, OUT_OF_FUEL] = [1, 2, 3]; // as in sandbox.Status

let module; // A task without a module has that of the previous one.

function run(task) {
  if (task.Module) module = new WebAssembly.Module(Buffer.from(task.Module, "base64"));
  const input = Buffer.from(task.Input ?? "", "base64");
  const { memory, shardy_alloc, shardy_run, __shardy_fuel: fuel } = new WebAssembly.Instance(module).exports;
  fuel.value = BigInt(task.Fuel);
  const used = () => task.Fuel - Math.max(Number(fuel.value), 0);
  try {
    const at = shardy_alloc(input.length);
    new Uint8Array(memory.buffer).set(input, at >>> 0);
    const range = BigInt.asUintN(64, shardy_run(at, input.length));
    const output = Buffer.from(memory.buffer, Number(range >> 32n), Number(range & 0xffffffffn));
    return { Status: OK, FuelUsed: used(), Output: output.toString("base64") };
  } catch (error) {
    if (error instanceof RangeError) return { Detail: error.message }; // The stack has overflowed.
    if (!(error instanceof WebAssembly.RuntimeError)) throw error;
    return { Status: fuel.value < 0n ? OUT_OF_FUEL : TRAP, FuelUsed: used() };
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  console.log(JSON.stringify(run(JSON.parse(line))));
}
