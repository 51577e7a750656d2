/** A set of the objects of one kind that are currently in use, such as the requests in progress. */

export interface ArraySetMember {
  /** The object's index in the set's array. Only the set uses it. */
  position: number;
}

/**
 * An array-backed replacement for Set, for objects that are added and removed with each request. A Set allocates a new
 * hash table after every few changes, and each old table refers to the next. Once V8 has promoted one table to its old
 * generation, all later tables and their contents stay alive until the next full collection.
 */
export class ArraySet<M extends ArraySetMember> {
  readonly #members: M[] = [];

  get size(): number {
    return this.#members.length;
  }

  add(member: M): void {
    member.position = this.#members.length;
    this.#members.push(member);
  }

  /** Removes the object. Returns false if it is not in the set. */
  delete(member: M): boolean {
    const { position } = member;
    if (this.#members[position] !== member) return false;
    const last = this.#members.pop();
    if (last === undefined || last === member) return true;
    last.position = position;
    this.#members[position] = last;
    return true;
  }

  /** Calls `visit` for each object. The callback may remove any object; objects that it adds are not visited. */
  each(visit: (member: M) => void): void {
    for (let i = this.#members.length - 1; i >= 0; i -= 1) {
      const member = this.#members[i];
      if (member !== undefined) visit(member);
    }
  }
}
