/**
 * Summarizes a state of the `core` world for the guided search, and scores how close it is to a violation. No verdict
 * depends on this.
 */
import { isVoter } from '#src/consensus/raft/configuration.ts';
import type { SimStateSummary } from '../../world.ts';
import { raftEntryNameOnSimDisk } from './disk.ts';
import type { RaftCoreSimGroup } from './group.ts';
import type { RaftSimSetup } from './setup.ts';
import type { RaftSimMemberView } from './member.ts';

const shapes = new WeakMap<readonly string[], string>();

/** Summarizes a log by its terms and by the positions and sizes of its configurations. */
function shapeOf(log: readonly string[]): string {
  let shape = shapes.get(log);
  if (shape !== undefined) return shape;
  shape = '';
  for (let at = 1; at < log.length; at += 1) {
    const name = log[at]!;
    shape += name[0]! + (name.includes('&') ? 'j' : name.includes('{') ? `c${name.search(/[+}]/)}` : '');
  }
  shapes.set(log, shape);
  return shape;
}

const isActive = ({ role }: RaftSimMemberView): boolean => role === 'leader' || role === 'candidate';
const isHurt = ({ impaired, doubt, lost }: RaftSimMemberView): boolean =>
  impaired || doubt !== undefined || lost.length > 0;

/**
 * Returns the summary and score of a state for the simulator's guided search. A single kind of summary would yield too
 * many distinct situations to revisit any, so some kinds of setup have their own summary.
 */
export function summarizeRaftSimState(group: RaftCoreSimGroup): SimStateSummary {
  const { views, history, setup } = group;
  const { name, worth = 1 } = sketchFor(setup)(group);
  const termsLeft = Math.max(0, Math.min(2, setup.termMax - history.termMax));
  // A state scores low if the last allowed term already has its leader and no rival, because no term is left in which a
  // violation could happen.
  const isDecided = history.leaders[setup.termMax] !== undefined && views.filter(isActive).length < 2;
  return { name: `${name} ${termsLeft} ${worth}`, worth: worth * (isDecided ? 0.1 : 5 ** termsLeft) };
}

function sketchFor({ features, voters, learners }: RaftSimSetup): (group: RaftCoreSimGroup) => SimStateSummary {
  if (features.includes('a lost write')) return features.includes('small messages') ? ofOlderEntries : ofLogs;
  if (voters === 3 && learners > 0 && features.every((one) => one === 'changes' || one === 'no pre-vote'))
    return ofConfigurations;
  return features.includes('missing') && !features.includes('changes') && voters === 3 ? ofForks : ofElections;
}

/**
 * Summarizes the logs of all members and how they diverge. With `missing`, even a follower's log can replace a
 * candidate's.
 */
function ofForks({ views }: RaftCoreSimGroup): SimStateSummary {
  let worth = 1;
  for (const { log, commit } of views)
    for (const { log: other } of views) {
      const at = log.findIndex((name, i) => name !== other[i]);
      // Score higher if matching entries that are not known to be committed lie between the member's commit index and
      // the divergence.
      if (at >= 0 && at < other.length) worth = Math.max(worth, at > commit ? 256 : 64);
    }
  const parts = views.map(({ role, log, commit }) => `${role[0]}${Math.min(2, commit)} ${shapeOf(log)}`);
  return { name: parts.sort().join('|'), worth: worth * (views.some(({ role }) => role === 'candidate') ? 4 : 1) };
}

/** Returns true if one log has a configuration where another log has a different entry. */
export function logsDisagreeOnConfiguration(views: readonly RaftSimMemberView[]): boolean {
  return views.some(({ log }) =>
    log.some((name, at) => name.includes('{') && views.some((other) => (other.log[at] ?? name) !== name)),
  );
}

/**
 * Summarizes the logs of all members, including learners, because an uncommitted configuration can give any of them a
 * vote.
 */
function ofConfigurations({ views, history }: RaftCoreSimGroup): SimStateSummary {
  const parts = views.map(
    ({ id, role, log, configuration }) => `${role[0]}${isVoter(configuration, id) ? 'v' : ''} ${shapeOf(log)}`,
  );
  const isPending = views.some(({ log, commit }) => log.slice(Math.max(1, commit)).some((name) => name.includes('{')));
  // While the entries of the newest term are on only a few members, it matters which of those members fail.
  const term = `${history.leaders.length - 1}`;
  const isFresh = 2 * views.filter(({ log }) => log.at(-1)?.startsWith(term)).length <= views.length;
  const worth = logsDisagreeOnConfiguration(views) ? (isFresh ? 1024 : 32) : isPending ? 16 : 1;
  return { name: parts.sort().join('|'), worth };
}

/** Summarizes which members are candidates, leaders or damaged, their logs, and the committed entries. */
function ofElections({ views, history: { committed, leaders, reads } }: RaftCoreSimGroup): SimStateSummary {
  const parts: string[] = [];
  let rivals = 0;
  let longest = views[0]!;
  let isNearMiss = false;
  for (const view of views) if (view.log.length > longest.log.length) longest = view;
  for (const view of views) {
    if (isActive(view) || isHurt(view)) rivals += 1;
    else if (!view.isInstalling) continue;
    const { id, role, term, log, writes, isHandingOver, isInstalling } = view;
    const backers = role === 'candidate' ? views.filter((one) => one.votedFor === id && one.term === term) : [];
    const deciding = backers.filter((one) => longest.configuration.voters.includes(one.id)).length;
    const office = isActive(view) ? `${role[0]}${term}${writes > 0 ? 'w' : ''}${isHandingOver ? 'h' : ''}` : '';
    parts.push(
      `${office} ${backers.length}${deciding} ${isHurt(view) ? 'd' : ''}${isInstalling ? 's' : ''} ${shapeOf(log)}`,
    );
    // A near miss: the term has a leader, and this candidate also has a majority of the newest voters.
    isNearMiss ||= leaders[term] !== undefined && 2 * deciding > longest.configuration.voters.length;
  }
  const reading = reads.some(({ least }) => least === committed.length) ? 'r' : '';
  return {
    name: `${parts.sort().join('|')} ${shapeOf(committed)} ${leaders.length}${reading}`,
    // States score higher with more competing members and more entries that could be lost, because a violation needs
    // both.
    worth: 2 ** Math.min(2, rivals) * 1.5 ** Math.min(8, committed.length + longest.log.length) * (isNearMiss ? 16 : 1),
  };
}

/**
 * Summarizes the log lengths in memory and on disk, the content of the last batch, and the progress of any inquiry
 * about a lost write.
 */
function ofLogs(group: RaftCoreSimGroup): SimStateSummary {
  const { views, setup, mail, history } = group;
  const { committed, crashes, leaders, hasLostWrite } = history;
  const parts = new Set<string>();
  let worth = 1;
  for (const view of views) {
    const { role, log, batchEntries, doubt, lost, configuration, writes } = view;
    const loss =
      lost.length === 0 ? '' : `${configuration.voters.length}-${lost.length} ${doubt?.index}.${doubt?.answers}`;
    // For a plain follower, only the end of its log matters.
    const batch = role === 'leader' ? `l${durableOf(view)}` : batchEntries > 1 ? 'b' : writes > 1 ? 'w' : '';
    const isFirstVoter = views.indexOf(view) < setup.voters;
    parts.add(
      `${log.length}${batch}${isFirstVoter ? '' : 'n'}${configuration.voters.includes(view.id) ? '' : 'o'} ${loss}`,
    );
    if (lost.length > 0) worth = Math.max(worth, worthOfLoss(view, views, committed));
    else if (!hasLostWrite && crashes < setup.crashesMax) worth = Math.max(worth, worthOfBatch(view, group));
  }
  // An inquiry about a lost write that has not yet reached the write's leader may be answered after that leader has
  // lost the write too.
  const asksLeader = mail.pending.some(({ to, message }) => to === leaders.at(-1) && 'inquiry' in message);
  const name = `${[...parts].sort().join('|')} ${committed.length} ${asksLeader} ${crashes < setup.crashesMax}`;
  return { name, worth };
}

/**
 * Summarizes how far a leader has come with the uncommitted entries of an older term. Heartbeats do not name them, so
 * only replication can show that a member has lost one.
 */
function ofOlderEntries({ views, history }: RaftCoreSimGroup): SimStateSummary {
  const parts = views.map(({ role, term, log, commit }) => `${role[0]}${term} ${commit} ${shapeOf(log)}`);
  const leader = views.find(
    ({ role, term, log, commit }) => role === 'leader' && Number.parseInt(log[commit] ?? `${term}`, 10) < term,
  );
  const isPartlySent = views.some(({ log, term }) => term === leader?.term && log.length === leader.commit + 1);
  const isLost = views.some(({ doubt }) => doubt !== undefined && doubt.term < (leader?.term ?? 0));
  const worth = leader === undefined ? 1 : isLost ? 16_384 : isPartlySent && !history.hasLostWrite ? 4096 : 256;
  return { name: parts.sort().join('|'), worth };
}

const durableOf = ({ disk }: RaftSimMemberView): number => disk.prefix.length + disk.entries.length;

/**
 * Scores how close to a violation the group would be if the member lost its last batch, or the batch that it is about
 * to write.
 */
function worthOfBatch(view: RaftSimMemberView, { views, setup, history: { committed } }: RaftCoreSimGroup): number {
  const isWritten = view.writes === 0;
  const last = view.log.length;
  const first = 1 + (isWritten ? last - view.batchEntries : durableOf(view));
  if (view.role === 'leader' || first > last) return 1;
  // The voters that this member would ask about a lost write, which are mostly the initial voters.
  const isAsked = ({ id }: RaftSimMemberView, at: number): boolean => id !== view.id && at < setup.voters;
  const isOnlyHere = views.filter(isAsked).every((one) => durableOf(one) < last);
  const isAnyCommitted = first <= committed.length;
  const isBare = isAnyCommitted && views.some((one) => durableOf(one) < committed.length && one.id !== view.id);
  // Members that became voters through this batch have helped to commit its end, or are about to.
  const isWithOthers = views.some((one, at) => at >= setup.voters && durableOf(one) >= last);
  const risk = isOnlyHere ? (isBare ? 64 : 4) : isBare ? 2 : 1;
  const byOthers = !isOnlyHere || !isWithOthers ? 1 : last <= committed.length ? 16 : 3;
  return (last > first ? 4 : 1) * risk * byOthers * (isWritten ? 1.5 : 1);
}

/**
 * Scores how dangerous a lost entry is. It scores high if few disks have it, and it is committed or its leader still
 * counts it towards a quorum.
 */
function worthOfLoss(
  { log, lost, doubt, configuration }: RaftSimMemberView,
  views: readonly RaftSimMemberView[],
  committed: readonly string[],
): number {
  // Among the lost entries, the newest committed one has the fewest copies.
  const index = Math.max(log.length + 1, Math.min(committed.length, Number.parseInt(lost.at(-1)!, 10)));
  const has = (names: readonly string[]): boolean => lost.includes(`${index} ${names[index - 1]}`);
  const isOnDisk = ({ disk }: RaftSimMemberView): boolean =>
    lost.includes(`${index} ${raftEntryNameOnSimDisk(disk, index)}`);
  const isCounted = has(committed) || views.some((one) => one.role === 'leader' && has(one.log));
  if (!isCounted || 2 * views.filter(isOnDisk).length >= views.length) return 1;
  if (doubt === undefined) return 4000;
  // A member's doubt about a lost write can be resolved only if no voter that has yet to reply has the end of that
  // write on disk.
  const awaited = views.filter(({ id }) => configuration.voters.includes(id) && !doubt.answered.includes(id));
  if (awaited.some(({ disk }) => raftEntryNameOnSimDisk(disk, doubt.index) !== undefined)) return 2;
  const isForgotten = awaited.every((one) => one.log.length < doubt.index);
  return 30 * (has(committed) ? 8 : 1) * (isForgotten ? 4 : 1) * Math.min(3, 1 + doubt.answers);
}
