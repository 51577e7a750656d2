/** Coalesces concurrent calls into one. Each caller gets the result of a call that began after its own request. */

export function coalesceCalls<T>(ask: () => Promise<T>): () => Promise<T> {
  let running: Promise<unknown> | undefined;
  let next: Promise<T> | undefined;

  function begin(): Promise<T> {
    next = undefined;
    const asked = ask();
    const over = asked.then(
      () => undefined,
      () => undefined, // The error is reported to the callers.
    );
    running = over;
    void over.then(() => {
      if (running === over) running = undefined;
    });
    return asked;
  }

  return () => {
    if (!running) return begin();
    next ??= running.then(begin);
    return next;
  };
}
