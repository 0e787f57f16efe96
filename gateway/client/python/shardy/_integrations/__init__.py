"""Offers the interfaces of other libraries on top of an Executor: multiprocessing.Pool, joblib and tqdm's process_map.

Each module translates arguments, results and errors. Batching and verification remain the executor's.

- joblib and tqdm are optional, and are imported on first use. Importing shardy MUST NOT import them.
- A callback may wait for its executor, so it runs through _serial, outside of the threads that follow pipelines.
"""
