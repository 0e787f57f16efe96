package browser

import "testing"

// receiptsScript gives a task table a receipt for a result from before the page was loaded, and one that is wrong.
const receiptsScript = `
import { TaskTable } from "./tasktable";
import { encode, Message } from "./wire";

const table = new TaskTable();
const receipt = () => new Message(encode([3, encode([1, "job"], [3, 7n], [4, new Uint8Array([1])], [5, 1])]));
if (table.checkReceipts(receipt()) !== 0) throw new Error("an unknown token is a mismatch");
table.sent.set(7n, { job: "job", slot: 0, checksum: "02", recorded: true });
if (table.checkReceipts(receipt()) !== 1) throw new Error("another checksum is no mismatch");
`

func TestOnlyKnownResultsCanMismatch(t *testing.T) { runInNode(t, receiptsScript) }
