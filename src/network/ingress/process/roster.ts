/** All objects of one kind that are in use now, such as the requests under way. */

export interface Member {
  /** Where the roster keeps the object. Only the roster uses it. */
  position: number;
}

/**
 * Use this instead of a Set for objects that come and go with each request. A Set makes itself a new table after every few changes, and each
 * old table refers to the next one. Once V8 has moved one of them to its old generation, it keeps all that follow, with everything that was
 * in them, until it collects that generation as a whole.
 */
export class Roster<M extends Member> {
  readonly #members: M[] = [];

  get size(): number {
    return this.#members.length;
  }

  add(member: M): void {
    member.position = this.#members.length;
    this.#members.push(member);
  }

  /** Has no effect if the object is not in the roster. */
  delete(member: M): void {
    const { position } = member;
    if (this.#members[position] !== member) return;
    const last = this.#members.pop();
    if (last === undefined || last === member) return;
    last.position = position;
    this.#members[position] = last;
  }

  /** Calls `visit` for each object. It may remove any of them; those that it adds are not visited. */
  each(visit: (member: M) => void): void {
    for (let i = this.#members.length - 1; i >= 0; i -= 1) {
      const member = this.#members[i];
      if (member !== undefined) visit(member);
    }
  }
}
