/** Callers that want the same answer at once share one call: each gets an answer whose call began after the caller had asked. */

export function sharedCall<T>(ask: () => Promise<T>): () => Promise<T> {
  let running: Promise<unknown> | undefined;
  let next: Promise<T> | undefined;

  function begin(): Promise<T> {
    next = undefined;
    const asked = ask();
    const over = asked.then(
      () => undefined,
      () => undefined, // The callers get the error.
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
