"""Offers the interfaces of other libraries on top of an Executor: multiprocessing.Pool, joblib and tqdm's process_map.

Each module translates arguments, results and errors. Batching and verification remain the executor's.

- joblib and tqdm are optional, and are imported on first use. Importing shardy MUST NOT import them.
- A callback may wait for its executor, so it runs through _serial, outside of the threads that follow pipelines.

Pool differs from that of multiprocessing in these points:

- A value that cannot be sent raises TransferError at the submission, or from the iterator of imap.
- A callback's exception, and a CorrectedError, are raised by the pool's next get, next, join or terminate.
- The end of the "with" block calls terminate, which cancels the open calls. Waiting for one of them raises
  multiprocessing.TimeoutError at once.
- Until join is called, imap and imap_unordered read at most 16,384 items ahead of the results that were taken.
- A map waits for the referee before its list, or the end of imap. apply and apply_async wait in join, or at the end of
  the "with" block if all calls are done.

process_map passes the keywords that Executor lacks to tqdm, and draws a plain bar without it. The bar counts results in
order.

Importing shardy after joblib registers the backend. Its arguments come from register_joblib, parallel_config and, if
joblib's version allows it, Parallel, of which a later one takes precedence. Later options replace earlier ones, but
keep their pool and tenant unless they name others. An argument that Executor lacks is a TypeError. Each task encodes
its function again, and Parallel waits for the referee before its last group of results.
"""
