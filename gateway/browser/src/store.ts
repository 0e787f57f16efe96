// A promise wrapper for the IndexedDB database that holds the key and the receipts.

const stores = ["identity", "receipts"] as const;

let opened: Promise<IDBDatabase> | undefined;

function open(): Promise<IDBDatabase> {
  return opened ??= new Promise((resolve, reject) => {
    const r = indexedDB.open("shardy", 1);
    r.onupgradeneeded = () => {
      for (const name of stores) r.result.createObjectStore(name, { autoIncrement: name === "receipts" });
    };
    r.onsuccess = () => {
      r.result.onclose = () => opened = undefined; // the user cleared the site's data
      resolve(r.result);
    };
    r.onerror = () => {
      opened = undefined;
      reject(r.error);
    };
  });
}

/** withStore runs one request in a transaction, and resolves when the transaction has committed. */
export async function withStore<T>(store: typeof stores[number], mode: IDBTransactionMode, use: (s: IDBObjectStore) => IDBRequest<T>): Promise<T> {
  const db = await open();
  return new Promise((resolve, reject) => {
    const t = db.transaction(store, mode);
    const r = use(t.objectStore(store));
    t.oncomplete = () => resolve(r.result);
    t.onabort = () => reject(t.error);
  });
}
