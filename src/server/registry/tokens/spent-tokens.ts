/**
 * Records used login tokens and ended sessions for the whole cluster. Every node has the key that verifies tokens, so
 * only a record in the store can revoke a token before it expires. A record holds only the token's id and expiry time,
 * which cannot be used to sign in.
 */
import type { Proposer, StoreOperation } from '#src/base/store/command.ts';
import { FIRST_KEY_RANGE_READ, type StoreView } from '#src/base/store/view.ts';
import { utf8 } from '../bytes.ts';
import type { DashboardUser } from './dashboard-tokens.ts';

const SPENT = '/kontiki/spent-tokens/';
/**
 * The key prefix for the time at which a user signed out of all sessions. There is one record for each user who ever
 * did so.
 */
const SIGNED_OUT = '/kontiki/signed-out/';
/**
 * The maximum number of revocation records. The earliest to expire are dropped first, so that nobody can fill the store
 * by signing in and out.
 */
export const REVOKED_TOKENS_MAX = 10_000;
/** The maximum number of expired records that are removed when a new record is written. */
const REMOVED_MAX = 100;
/** The deadline for writing a revocation. It is short because a user is waiting in a browser. */
const DEADLINE_MS = 5_000;
/** The width to which expiry times in seconds are padded, so that keys sort by expiry time. */
const DIGITS = 12;

export interface TokenRevocationContext {
  proposer: Proposer;
  view: StoreView;
  nowMs: number;
}

const timeKey = (ms: number): string => `${SPENT}${String(Math.floor(ms / 1000)).padStart(DIGITS, '0')}`;
const keyOf = ({ id, expiresMs }: Pick<DashboardUser, 'id' | 'expiresMs'>): string => `${timeKey(expiresMs)}/${id}`;

/** Whether the token was revoked before its expiry, individually or together with all tokens of its user. */
export function isTokenRevoked(view: StoreView, person: DashboardUser): boolean {
  if (view.get(keyOf(person)) !== undefined) return true;
  const record = view.get(SIGNED_OUT + person.identity.user);
  if (record === undefined) return false;
  const { atMs } = JSON.parse(new TextDecoder().decode(record.bytes)) as { atMs: number };
  return person.issuedMs <= atMs;
}

/** Revokes all tokens that have been issued to a user so far. Throws the faults of `Proposer.propose`. */
export async function revokeAllUserTokens({ proposer, nowMs }: TokenRevocationContext, user: string): Promise<void> {
  const head = utf8(`{"atMs":${nowMs},"revision":`);
  const put: StoreOperation = { type: 'put', key: SIGNED_OUT + user, head, tail: utf8('}') };
  await proposer.propose([{ conditions: [], operations: [put] }], { deadlineMs: DEADLINE_MS });
}

/** Revokes a token. Returns false if it was already revoked on any node. Throws the faults of `Proposer.propose`. */
export async function revokeDashboardToken(
  { proposer, view, nowMs }: TokenRevocationContext,
  person: DashboardUser,
): Promise<boolean> {
  if (isTokenRevoked(view, person)) return false;
  const key = keyOf(person);
  const over: StoreOperation = { type: 'deleteRange', from: SPENT, to: timeKey(nowMs), limit: REMOVED_MAX };
  const excess = view.range({ from: SPENT, to: `${SPENT}~`, ...FIRST_KEY_RANGE_READ }).count + 1 - REVOKED_TOKENS_MAX;
  const forgotten: StoreOperation[] =
    excess > 0 ? [{ type: 'deleteRange', from: SPENT, to: `${SPENT}~`, limit: excess }] : [];
  const put: StoreOperation = { type: 'put', key, head: utf8('{"revision":'), tail: utf8('}') };
  const [result] = await proposer.propose(
    [{ conditions: [{ type: 'absent', key }], operations: [over, ...forgotten, put] }],
    { deadlineMs: DEADLINE_MS },
  );
  return result?.ok === true;
}
