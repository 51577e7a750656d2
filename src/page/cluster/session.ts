/**
 * The session of the dashboard's user. `kontiki ui` opens the page with a short-lived login in the URL fragment, which
 * browsers never send to a server; the page removes it from the history at once. The session lasts as long as the tab.
 */
import { lastChange } from '../object/last-change.ts';
import { Store } from '../parts/store.ts';
import { go, LOGIN } from '../route.ts';
import { forgetTables } from './live-table.ts';
import { ask, onStranger, Refusal, token, wordsOf } from './request.ts';

export interface User {
  name: string;
  groups: readonly string[];
}

export interface Session {
  /**
   * The session's state. 'ended' means that a signed-in user's session has ended, perhaps in the middle of their work.
   */
  state: 'opening' | 'in' | 'out' | 'ended';
  user?: User;
  /** The reason why the last attempt to sign in failed. */
  problem?: string;
}

const KEPT = 'kontiki-session';
const CHECK_MS = 30_000;
const ANONYMOUS = 'system:anonymous';

export const session = new Store<Session>({ state: 'opening' });

export async function openSession(): Promise<void> {
  onStranger.notify = () => {
    const { state, user } = session.value;
    if (state !== 'in') return;
    forget();
    if (user !== undefined)
      localStorage.setItem(LEFT, JSON.stringify({ by: user.name, href: location.hash, atMs: Date.now() }));
    session.set({ state: 'ended', ...(user === undefined ? {} : { user }) });
  };
  const { hash, pathname } = location;
  if (hash.startsWith(LOGIN)) {
    history.replaceState(null, '', pathname);
    await signIn(hash);
    goOn();
    return;
  }
  token.set(sessionStorage.getItem(KEPT) ?? undefined);
  const user = await whoAmI().catch(() => undefined);
  if (user === undefined) forget();
  session.set(user === undefined ? { state: 'out' } : { state: 'in', user });
}

/**
 * The localStorage key for the view that the user was in when the session ended. `kontiki ui` opens a new tab, which
 * continues at that view.
 */
const LEFT = 'kontiki-left';
const LEFT_MS_MAX = 12 * 3_600_000;

function goOn(): void {
  const left = JSON.parse(localStorage.getItem(LEFT) ?? 'null') as { by: string; href: string; atMs: number } | null;
  if (session.value.state !== 'in' || left === null) return;
  localStorage.removeItem(LEFT);
  const isOwn = left.by === session.value.user?.name && left.href.startsWith('#/');
  if (isOwn && Date.now() - left.atMs < LEFT_MS_MAX) go(left.href, { isSame: true });
}

/** Returns the host of the organization's OIDC provider; undefined if there is none. */
export async function companyLogin(): Promise<string | undefined> {
  const answer = await fetch('openid', { cache: 'no-store' });
  return ((await answer.json()) as { issuer: string | null }).issuer ?? undefined;
}

/** Exchanges the one-time login in a URL printed by `kontiki ui` for a session token. */
async function sessionFor(address: string): Promise<string> {
  const headers = { authorization: `Bearer ${address.slice(address.indexOf(LOGIN) + LOGIN.length)}` };
  const answer = await fetch('session', { method: 'POST', headers, cache: 'no-store' });
  const said = (await answer.json()) as { token?: string; message?: string };
  if (said.token === undefined) throw new Error(said.message);
  return said.token;
}

/** Signs in with a token, or with a URL printed by `kontiki ui`, if the cluster accepts it. */
export async function signIn(given: string): Promise<void> {
  const before = session.value;
  try {
    const text = given.includes(LOGIN) ? await sessionFor(given.trim()) : given;
    token.set(text.trim());
    const user = await whoAmI();
    if (user === undefined) throw new Error('the token is not valid');
    if (user.name !== before.user?.name) {
      forgetTables();
      lastChange.set(undefined);
    }
    sessionStorage.setItem(KEPT, text.trim());
    session.set({ state: 'in', user });
  } catch (error) {
    forget();
    const isRefused = error instanceof Refusal && error.status === 401;
    const problem = isRefused ? 'The token was rejected. It may have expired.' : wordsOf(error);
    session.set({ ...before, state: before.state === 'ended' ? 'ended' : 'out', problem });
  }
}

/** Checks the session regularly, so that users learn that it has ended before they type much more. */
setInterval(() => {
  if (session.value.state === 'in' && document.visibilityState === 'visible') whoAmI().catch(() => undefined);
}, CHECK_MS);

/**
 * Ends the session on all nodes, so that copies of its token become invalid. If the node does not respond, the session
 * ends only in this tab.
 */
export function signOut(): void {
  const bearer = token.value;
  if (bearer !== undefined) {
    const headers = { authorization: `Bearer ${bearer}` };
    void fetch('logout', { method: 'POST', headers, keepalive: true }).catch(() => undefined);
  }
  forget();
  session.set({ state: 'out' });
}

function forget(): void {
  sessionStorage.removeItem(KEPT);
  token.set(undefined);
}

/** Returns the current user, or undefined if nobody is signed in. */
async function whoAmI(): Promise<User | undefined> {
  const review = { apiVersion: 'authentication.k8s.io/v1', kind: 'SelfSubjectReview' };
  const path = '/apis/authentication.k8s.io/v1/selfsubjectreviews';
  try {
    const { status } = await ask<{ status?: { userInfo?: { username?: string; groups?: string[] } } }>(path, {
      method: 'POST',
      body: review,
      isHome: true,
    });
    const { username = ANONYMOUS, groups = [] } = status?.userInfo ?? {};
    return username === ANONYMOUS ? undefined : { name: username, groups };
  } catch (error) {
    // The cluster does not let anonymous users ask who they are.
    if (error instanceof Refusal && error.status === 403) return undefined;
    throw error;
  }
}
