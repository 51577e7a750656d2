/** Runs tasks with the same key one after another, in the order of submission. */

export type PerKeyTaskQueue = <T>(key: string, work: () => Promise<T>) => Promise<T>;

export function createPerKeyTaskQueue(): PerKeyTaskQueue {
  const last = new Map<string, Promise<unknown>>();
  return async (key, work) => {
    const own = (last.get(key) ?? Promise.resolve()).then(work, work);
    last.set(key, own);
    try {
      return await own;
    } finally {
      if (last.get(key) === own) last.delete(key);
    }
  };
}
