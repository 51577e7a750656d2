/** Which Ingresses name each host, and which hosts are reserved for one namespace. Pure. Read next: sites/host-paths.ts. */
import { wildcardOverHost } from './listeners.ts';

/** With `true`, the hosts of an Ingress are closed to other namespaces, unless one of them was there first. */
export const EXCLUSIVE_HOSTS_ANNOTATION = 'kontiki/exclusive-hosts';

export interface HostUser {
  key: string;
  namespace: string;
  /** A sort key by creation time. */
  age: string;
  isExclusive?: true;
}

export class HostOwners<T extends HostUser> {
  readonly #users = new Map<string, Set<T>>();
  /** The number of exclusive users of each host. */
  readonly #exclusive = new Map<string, number>();

  /** Adds or removes a user of a host. Returns whether the reservation of that host, or of those below it, may have changed. */
  set(host: string, user: T, isUser: boolean): boolean {
    const users = this.#users.get(host) ?? new Set<T>();
    if (users.has(user) === isUser) return false;
    if (isUser) users.add(user);
    else users.delete(user);
    if (users.size === 0) this.#users.delete(host);
    else this.#users.set(host, users);
    const count = (this.#exclusive.get(host) ?? 0) + (user.isExclusive === true ? (isUser ? 1 : -1) : 0);
    if (count === 0) this.#exclusive.delete(host);
    else this.#exclusive.set(host, count);
    return user.isExclusive === true || count > 0 || this.#exclusive.has(wildcardOverHost(host) ?? host);
  }

  usersOf(host: string): Iterable<T> {
    return this.#users.get(host) ?? [];
  }

  /** Returns the Ingress that keeps other namespaces off a host, if there is one. */
  reserverOf(host: string): T | undefined {
    if (this.#exclusive.size === 0) return undefined;
    const wildcard = wildcardOverHost(host);
    const above = wildcard === undefined ? undefined : this.#ownReserverOf(wildcard);
    const isOlder = (user: T): boolean =>
      above !== undefined && user.namespace !== above.namespace && user.age < above.age;
    return above === undefined || [...this.usersOf(host)].some(isOlder) ? this.#ownReserverOf(host) : above;
  }

  #ownReserverOf(host: string): T | undefined {
    if (!this.#exclusive.has(host)) return undefined;
    const users = [...this.usersOf(host)].toSorted((a, b) => (a.age < b.age ? -1 : 1));
    return users.find(({ isExclusive, namespace }) => isExclusive === true && namespace === users[0]?.namespace);
  }
}
