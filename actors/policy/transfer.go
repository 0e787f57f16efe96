package policy

// MinTransferRate is the rate of the slowest supported link to a worker, in bytes per second. A
// transfer at this rate counts as making progress, and does not count against its worker.
const MinTransferRate = 16 << 10
