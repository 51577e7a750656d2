/**
 * Takes the file requests of each node from its newest link only. Pure.
 *
 * A link that its sender has given up can still deliver its frames when the network returns. An old hello would then cancel
 * the node's running requests, so that they are executed again, and an old goodbye would end its session.
 */

interface IncomingLink {
  order: number;
  end: () => void;
}

export class NewestFileLinks {
  #accepted = 0;
  readonly #newest = new Map<string, IncomingLink>();

  /**
   * Registers an accepted link, and returns the function that says whether a file request from it may be delivered. `end`
   * closes the link. It is called before the first request of a newer link, and may be called again.
   */
  add(node: string, end: () => void): () => boolean {
    this.#accepted += 1;
    const link = { order: this.#accepted, end };
    return () => {
      const newest = this.#newest.get(node);
      if (newest === link) return true;
      if (newest !== undefined && newest.order > link.order) {
        end();
        return false;
      }
      this.#newest.set(node, link);
      newest?.end();
      return true;
    };
  }
}
