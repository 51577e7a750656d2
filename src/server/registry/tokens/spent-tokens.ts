/**
 * Logins that were used and sessions that were ended, for all nodes: a token is checked with a key that every node has, so only the
 * store can end one before its time. A record has the id and the end of a token, and neither helps anybody to sign in.
 */
import type { Operation, Proposer } from '#src/base/store/command.ts';
import { FIRST_KEY, type StoreView } from '#src/base/store/view.ts';
import { utf8 } from '../bytes.ts';
import type { Person } from './person.ts';

const SPENT = '/kontiki/spent-tokens/';
/** When a user ended all sessions. There is one record for each user who ever did. */
const SIGNED_OUT = '/kontiki/signed-out/';
/** Records beyond this are forgotten, the first to end first, so that nobody fills the store by signing in and out. */
export const SPENT_MAX = 10_000;
/** Records that are over, and are removed with one new record. */
const REMOVED_MAX = 100;
/** A user is waiting for it in a browser. */
const DEADLINE_MS = 5_000;
/** Enough for the seconds of a time, so that keys are in the order of the ends. */
const DIGITS = 12;

export interface Place {
  proposer: Proposer;
  view: StoreView;
  nowMs: number;
}

const timeKey = (ms: number): string => `${SPENT}${String(Math.floor(ms / 1000)).padStart(DIGITS, '0')}`;
const keyOf = ({ id, expiresMs }: Pick<Person, 'id' | 'expiresMs'>): string => `${timeKey(expiresMs)}/${id}`;

/** Whether the token was ended before its time, by itself or with all others of its user. */
export function isSpent(view: StoreView, person: Person): boolean {
  if (view.get(keyOf(person)) !== undefined) return true;
  const record = view.get(SIGNED_OUT + person.identity.user);
  if (record === undefined) return false;
  const { atMs } = JSON.parse(new TextDecoder().decode(record.bytes)) as { atMs: number };
  return person.issuedMs <= atMs;
}

/** Ends all tokens of a user that were issued until now. Faults: those of `Proposer.propose`. */
export async function spendAll({ proposer, nowMs }: Place, user: string): Promise<void> {
  const head = utf8(`{"atMs":${nowMs},"revision":`);
  const put: Operation = { type: 'put', key: SIGNED_OUT + user, head, tail: utf8('}') };
  await proposer.propose([{ conditions: [], operations: [put] }], { deadlineMs: DEADLINE_MS });
}

/** Returns false if the token was ended before, on any node. Faults: those of `Proposer.propose`. */
export async function spend({ proposer, view, nowMs }: Place, person: Person): Promise<boolean> {
  if (isSpent(view, person)) return false;
  const key = keyOf(person);
  const over: Operation = { type: 'deleteRange', from: SPENT, to: timeKey(nowMs), limit: REMOVED_MAX };
  const excess = view.range({ from: SPENT, to: `${SPENT}~`, ...FIRST_KEY }).count + 1 - SPENT_MAX;
  const forgotten: Operation[] =
    excess > 0 ? [{ type: 'deleteRange', from: SPENT, to: `${SPENT}~`, limit: excess }] : [];
  const put: Operation = { type: 'put', key, head: utf8('{"revision":'), tail: utf8('}') };
  const [result] = await proposer.propose(
    [{ conditions: [{ type: 'absent', key }], operations: [over, ...forgotten, put] }],
    { deadlineMs: DEADLINE_MS },
  );
  return result?.ok === true;
}
