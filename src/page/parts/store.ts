/** An observable value that some components show and others change. */
import { useEffect, useReducer } from 'preact/hooks';

export class ObservableValue<T> {
  #value: T;
  readonly #listeners = new Set<() => void>();

  constructor(value: T) {
    this.#value = value;
  }

  get value(): T {
    return this.#value;
  }

  set(value: T): void {
    if (Object.is(value, this.#value)) return;
    this.#value = value;
    for (const listener of this.#listeners) listener();
  }

  /** Returns a function that removes the listener. */
  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }
}

/** Returns the store's value, and re-renders the component when it changes. */
export function useObservableValue<T>(store: ObservableValue<T>): T {
  const [, redraw] = useReducer<number, void>((count) => count + 1, 0);
  const drawn = store.value;
  useEffect(() => {
    const end = store.onChange(() => redraw());
    // Re-render only if the value changed since the first render, because a list has hundreds of these hooks.
    if (!Object.is(store.value, drawn)) redraw();
    return end;
  }, [store]);
  return drawn;
}

/**
 * Re-renders the component on each change of the source, and once at the start, since a change may have happened before
 * the first render.
 */
export function useRerenderOnChange(follow: (redraw: () => void) => () => void, of: readonly unknown[]): void {
  const [, redraw] = useReducer<number, void>((count) => count + 1, 0);
  useEffect(() => {
    const end = follow(() => redraw());
    redraw();
    return end;
  }, of as unknown[]);
}
