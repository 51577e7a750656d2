/**
 * The session of the dashboard's user. `kontiki ui` opens the page with a short-lived login in the URL fragment, which
 * browsers never send to a server; the page removes it from the history at once. The session lasts as long as the tab.
 */
import { lastUndoableChange } from '../object/last-change.ts';
import { ObservableValue } from '../parts/store.ts';
import { LOGIN_FRAGMENT_PREFIX, navigateTo } from '../route.ts';
import { closeAllLiveTables } from './live-table.ts';
import {
  ApiRejectionError,
  fetchClusterJson,
  loginRejectedHook,
  requestErrorMessage,
  sessionToken,
} from './request.ts';

export interface SignedInUser {
  name: string;
  groups: readonly string[];
}

export interface DashboardSessionState {
  /**
   * The session's state. 'ended' means that a signed-in user's session has ended, perhaps in the middle of their work.
   */
  state: 'opening' | 'in' | 'out' | 'ended';
  user?: SignedInUser;
  /** The reason why the last attempt to sign in failed. */
  problem?: string;
}

const KEPT = 'kontiki-session';
const CHECK_MS = 30_000;
const ANONYMOUS = 'system:anonymous';

export const dashboardSession = new ObservableValue<DashboardSessionState>({ state: 'opening' });

export async function startDashboardSession(): Promise<void> {
  loginRejectedHook.notify = () => {
    const { state, user } = dashboardSession.value;
    if (state !== 'in') return;
    forget();
    if (user !== undefined)
      localStorage.setItem(LEFT, JSON.stringify({ by: user.name, href: location.hash, atMs: Date.now() }));
    dashboardSession.set({ state: 'ended', ...(user === undefined ? {} : { user }) });
  };
  const { hash, pathname } = location;
  if (hash.startsWith(LOGIN_FRAGMENT_PREFIX)) {
    history.replaceState(null, '', pathname);
    await signIn(hash);
    goOn();
    return;
  }
  sessionToken.set(sessionStorage.getItem(KEPT) ?? undefined);
  const user = await whoAmI().catch(() => undefined);
  if (user === undefined) forget();
  dashboardSession.set(user === undefined ? { state: 'out' } : { state: 'in', user });
}

/**
 * The localStorage key for the view that the user was in when the session ended. `kontiki ui` opens a new tab, which
 * continues at that view.
 */
const LEFT = 'kontiki-left';
const LEFT_MS_MAX = 12 * 3_600_000;

function goOn(): void {
  const left = JSON.parse(localStorage.getItem(LEFT) ?? 'null') as { by: string; href: string; atMs: number } | null;
  if (dashboardSession.value.state !== 'in' || left === null) return;
  localStorage.removeItem(LEFT);
  const isOwn = left.by === dashboardSession.value.user?.name && left.href.startsWith('#/');
  if (isOwn && Date.now() - left.atMs < LEFT_MS_MAX) navigateTo(left.href, { isSame: true });
}

/** Returns the host of the organization's OIDC provider; undefined if there is none. */
export async function fetchOidcIssuerHost(): Promise<string | undefined> {
  const answer = await fetch('openid', { cache: 'no-store' });
  return ((await answer.json()) as { issuer: string | null }).issuer ?? undefined;
}

/** Exchanges the one-time login in a URL printed by `kontiki ui` for a session token. */
async function sessionFor(address: string): Promise<string> {
  const headers = {
    authorization: `Bearer ${address.slice(address.indexOf(LOGIN_FRAGMENT_PREFIX) + LOGIN_FRAGMENT_PREFIX.length)}`,
  };
  const answer = await fetch('session', { method: 'POST', headers, cache: 'no-store' });
  const said = (await answer.json()) as { token?: string; message?: string };
  if (said.token === undefined) throw new Error(said.message);
  return said.token;
}

/** Signs in with a token, or with a URL printed by `kontiki ui`, if the cluster accepts it. */
export async function signIn(given: string): Promise<void> {
  const before = dashboardSession.value;
  try {
    const text = given.includes(LOGIN_FRAGMENT_PREFIX) ? await sessionFor(given.trim()) : given;
    sessionToken.set(text.trim());
    const user = await whoAmI();
    if (user === undefined) throw new Error('the token is not valid');
    if (user.name !== before.user?.name) {
      closeAllLiveTables();
      lastUndoableChange.set(undefined);
    }
    sessionStorage.setItem(KEPT, text.trim());
    dashboardSession.set({ state: 'in', user });
  } catch (error) {
    forget();
    const isRefused = error instanceof ApiRejectionError && error.status === 401;
    const problem = isRefused ? 'The token was rejected. It may have expired.' : requestErrorMessage(error);
    dashboardSession.set({ ...before, state: before.state === 'ended' ? 'ended' : 'out', problem });
  }
}

/** Checks the session regularly, so that users learn that it has ended before they type much more. */
setInterval(() => {
  if (dashboardSession.value.state === 'in' && document.visibilityState === 'visible') whoAmI().catch(() => undefined);
}, CHECK_MS);

/**
 * Ends the session on all nodes, so that copies of its token become invalid. If the node does not respond, the session
 * ends only in this tab.
 */
export function signOut(): void {
  const bearer = sessionToken.value;
  if (bearer !== undefined) {
    const headers = { authorization: `Bearer ${bearer}` };
    void fetch('logout', { method: 'POST', headers, keepalive: true }).catch(() => undefined);
  }
  forget();
  dashboardSession.set({ state: 'out' });
}

function forget(): void {
  sessionStorage.removeItem(KEPT);
  sessionToken.set(undefined);
}

/** Returns the current user, or undefined if nobody is signed in. */
async function whoAmI(): Promise<SignedInUser | undefined> {
  const review = { apiVersion: 'authentication.k8s.io/v1', kind: 'SelfSubjectReview' };
  const path = '/apis/authentication.k8s.io/v1/selfsubjectreviews';
  try {
    const { status } = await fetchClusterJson<{ status?: { userInfo?: { username?: string; groups?: string[] } } }>(
      path,
      {
        method: 'POST',
        body: review,
        isHome: true,
      },
    );
    const { username = ANONYMOUS, groups = [] } = status?.userInfo ?? {};
    return username === ANONYMOUS ? undefined : { name: username, groups };
  } catch (error) {
    // The cluster does not let anonymous users ask who they are.
    if (error instanceof ApiRejectionError && error.status === 403) return undefined;
    throw error;
  }
}
