/**
 * `kontiki restore NAMESPACE`: restores one Namespace from a backup. It shows what would change, asks for confirmation,
 * and then applies the changes.
 */
import { formatMebibytes } from '#src/backups/inventory.ts';
import type { RestoreChange } from '#src/backups/restore/namespace.ts';
import type { ClaimRestoreOutcome } from '#src/backups/restore/restore-steps.ts';
import type { RestorePlan } from '#src/backups/restore/restore.ts';
import type {
  PendingPlanResponse,
  PlannedRestoreResponse,
  RestoreProgress,
  RestoreRequest,
} from '#src/backups/restore/restore-requests.ts';
import { KontikiError } from '#src/base/errors.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import { formatTextTable } from '../../help.ts';
import { readClusterTopology, type ClusterFileLayout, type ClusterTopology } from '#src/local/layout.ts';
import { requestIfSupported } from '#src/local/admin.ts';
import { chooseCluster } from '../../local/chosen-cluster.ts';
import {
  DATA_FLAG,
  readIntegerFlag,
  JSON_FLAG,
  type ParsedFlags,
  readFlags,
  readTextFlag,
  UsageError,
} from '../../usage.ts';
import { withUserInvocation } from '#src/local/self.ts';
import { followRestore } from './restore-progress.ts';
import { BUCKET_FLAGS, parseBackupSource, PARTIAL_FLAG, readBucketFlags, readRestoreKeys } from './restore-source.ts';
import { promptForConfirmation } from '../../prompt.ts';

/** A node of an earlier release responds only when it has the whole plan. */
const PLAN_MS = 310_000;
const ANSWER_MS = 30_000;
const NAMED_MAX = 8;

export const RESTORE_NAMESPACE_FLAGS = {
  data: DATA_FLAG,
  as: {
    type: 'string',
    value: 'NAME',
    meaning: 'restore into a namespace of this name; for a single claim, its new name',
  },
  from: {
    type: 'string',
    value: 'PLACE',
    meaning: "a local backup file or folder, or https://HOST/BUCKET/PREFIX/ (default: the schedule's destination)",
  },
  backup: {
    type: 'string',
    value: 'FILE',
    meaning: "a name from 'kontiki backup list' (default: the newest)",
  },
  key: { type: 'string', value: 'FILE', meaning: "the backup's key, if another cluster wrote it" },
  ...BUCKET_FLAGS,
  'keep-new': { type: 'boolean', meaning: 'keep objects that were created after the backup' },
  'keep-volumes': { type: 'boolean', meaning: 'keep the data of existing claims' },
  partial: PARTIAL_FLAG,
  undo: { type: 'boolean', meaning: 'return to the state before the last restore in place' },
  saved: { type: 'string', value: 'NUMBER', meaning: 'with --undo: return to this saved state' },
  forget: {
    type: 'boolean',
    meaning: 'delete the saved states of the namespace, with the volumes that were kept for them',
  },
  'dry-run': { type: 'boolean', meaning: 'only show what would change' },
  yes: { type: 'boolean', meaning: 'do not ask for confirmation' },
  json: JSON_FLAG,
} as const;

export async function restoreCommand(args: string[]): Promise<number> {
  if (args.includes('--cluster')) return await (await import('./restore-cluster.ts')).restoreCluster(args);
  const flags = readFlags(args, RESTORE_NAMESPACE_FLAGS, 1);
  const layout = chooseCluster(flags);
  const shape = readClusterTopology(layout);
  const isJson = flags.values['json'] === true;
  const [, namespace = '', claim] = /^([^/]*)(?:\/(.*))?$/s.exec(flags.positionals[0] ?? '') ?? [];
  const local = localOf(flags);
  const [as, from, backup, key] = (['as', 'from', 'backup', 'key'] as const).map((name) =>
    readTextFlag(flags, name, ''),
  );
  const bucket = readBucketFlags(flags, from ?? '');
  const request: RestoreRequest = {
    namespace,
    ...local,
    ...(claim === undefined ? as !== '' && { to: as } : { claim: claimCopyOf(flags, claim) }),
    ...(backup !== '' && { backup }),
    ...(from && parseBackupSource(from, backup ?? '', bucket)),
    ...readRestoreKeys(key ?? '', from ?? ''),
    ...(flags.values['keep-new'] === true && { keepsNew: true }),
    ...(flags.values['keep-volumes'] === true && { keepsVolumes: true }),
    ...(flags.values['partial'] === true && { isPartial: true }),
  } as RestoreRequest;
  // A backup in a local directory can be read only by the nodes on this machine.
  const isHere = request.place !== undefined && 'directory' in request.place;
  const asked = isHere && shape.partial === true ? { ...shape, nodes: shape.nodes.slice(0, 1) } : shape;
  const planned = await requestPlan(layout, asked, request);
  const { plan } = planned;
  // A node of an earlier release ignores `undo` and `forget`, and plans a restore of its newest backup instead.
  if (local !== undefined && (plan.undoes ?? plan.forgets) === undefined)
    throw new KontikiError(
      'CLI_OLDER_NODE',
      'the responding node runs an earlier release, which saves no states; upgrade all nodes first',
      'later',
    );
  // It also ignores `claim`, and plans to replace the whole namespace.
  if (claim !== undefined && plan.claim === undefined)
    throw new KontikiError(
      'CLI_OLDER_NODE',
      'the responding node runs an earlier release, which restores no single claim; upgrade all nodes first',
      'later',
    );
  if (!isJson) for (const line of formatRestorePlan(planned)) console.log(line);
  const isNothing = plan.changes.length === 0 && plan.volumes.every(({ fate }) => fate === 'kept');
  if (flags.values['dry-run'] === true || !(plan.hasWork ?? !isNothing)) {
    if (isJson) console.log(JSON.stringify(planned, null, 2));
    return flags.values['dry-run'] === true || plan.missing === undefined ? 0 : 1;
  }
  const question = plan.forgets === undefined ? `apply these changes to the namespace ${plan.to}?` : 'delete them?';
  if (flags.values['yes'] !== true && (isJson || !(await promptForConfirmation(question)))) {
    const next = 'nothing was changed; to do it, add --yes';
    if (isJson) console.log(JSON.stringify(planned, null, 2));
    console.error(next);
    return 1;
  }
  return await follow(layout, asked, planned, isJson);
}

/**
 * Reads --undo and --forget, the operations that need no backup. @throws UsageError for flags that conflict with them.
 */
function localOf(flags: ParsedFlags): Pick<RestoreRequest, 'undo' | 'forget'> | undefined {
  const given = (names: string[]): string[] =>
    names.filter((name) => flags.values[name] !== undefined && flags.values[name] !== false);
  const [task, other] = given(['undo', 'forget']);
  if (task !== 'undo' && given(['saved']).length > 0) throw new UsageError('--saved needs --undo');
  if (task === undefined) return undefined;
  const wrong = other ?? given(['as', 'from', 'backup', 'key', 'keep-new', 'keep-volumes', 'partial'])[0];
  if (wrong !== undefined) throw new UsageError(`--${task} cannot be combined with --${wrong}`);
  if (task === 'forget') return { forget: true };
  return { undo: readIntegerFlag(flags, 'saved', 0, { min: 1, max: Number.MAX_SAFE_INTEGER }) || true };
}

/** @throws UsageError for flags that do not apply to a single claim. */
function claimCopyOf(flags: ParsedFlags, name: string): RestoreRequest['claim'] {
  const wrong = ['undo', 'forget', 'keep-new', 'keep-volumes'].find((flag) => flags.values[flag] === true);
  if (wrong !== undefined) throw new UsageError(`--${wrong} is for a namespace, not for a single claim`);
  return { name, as: readTextFlag(flags, 'as', name) };
}

const requestRestore = async (
  layout: ClusterFileLayout,
  shape: ClusterTopology,
  path: string,
  body: object,
  timeoutMs = ANSWER_MS,
): Promise<unknown> =>
  await requestIfSupported(layout, shape, { method: 'POST', path: `/cluster/v1/restores${path}`, body, timeoutMs });

/** Waits for a plan for as long as the node works on it. @throws CLI_REFUSED, CLI_NO_ANSWER. */
async function requestPlan(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
  request: RestoreRequest,
): Promise<PlannedRestoreResponse> {
  const first = (await requestRestore(layout, shape, '', { ...request, isPolled: true }, PLAN_MS)) as
    | PlannedRestoreResponse
    | PendingPlanResponse;
  if ('plan' in first) return first;
  console.error('still reading the backup and planning; nothing is changed yet');
  const { end, error } = await followRestore({
    request: async () => {
      const progress = (await requestRestore(layout, shape, '/look', { id: first.id })) as RestoreProgress;
      return { ...progress, end: progress.planned };
    },
    print: (line) => console.error(line),
  });
  if (end === undefined) throw new KontikiError('CLI_REFUSED', error ?? 'the plan stopped early', 'never');
  return end;
}

export function formatRestorePlan({ plan, backup }: Pick<PlannedRestoreResponse, 'plan' | 'backup'>): string[] {
  const { from, to, isNew, takenAt, changes, volumes, stopped, notes, undoes, forgets, savesAs, setAside = [] } = plan;
  if (forgets !== undefined) return forgetting(to, forgets);
  const where = plan.claim ? `/${plan.claim.name} as ${plan.claim.as}` : to === from ? '' : ` as ${to}`;
  const inPlace = plan.claim ? 'nothing else changes' : 'replaces the current contents';
  const how = isNew ? 'the namespace does not exist now' : inPlace;
  const lines = [
    `${from}${where}, as it was at ${takenAt.slice(0, 19)}Z (${undoes === undefined ? backup : `saved state ${undoes}`}); ${how}`,
  ];
  for (const type of ['added', 'changed', 'removed'] as const) {
    const found = changes.filter((change) => change.type === type);
    if (found.length > 0) lines.push('', ...linesOf(type, found));
  }
  if (changes.length === 0) lines.push('', 'its objects are unchanged');
  if (volumes.length > 0) {
    const rows = volumes.map((one) => [one.claim, ...fateOf(one)]);
    lines.push('', formatTextTable([['VOLUME', 'CONTENT', ''], ...rows]));
  }
  if (stopped.length > 0) lines.push('', `stopped meanwhile: ${stopped.join(', ')}`);
  const kept =
    setAside.length === 0 ? '' : `, and the current volumes of ${setAside.map(({ claim }) => claim).join(', ')}`;
  if (savesAs !== undefined) lines.push('', `saved first, as state ${savesAs}: the objects${kept}`);
  if (plan.missing !== undefined) {
    const claims = plan.missing.map(({ claim }) => claim).join(', ');
    lines.push('', `INCOMPLETE: the data of ${claims} is not restored; --keep-volumes restores only the objects`);
  }
  return [...lines, ...notes.map((note) => `note: ${note}`)];
}

function forgetting(namespace: string, { saved, volumes }: NonNullable<RestorePlan['forgets']>): string[] {
  if (saved.length + volumes.length === 0) return [`${namespace} has no saved state`];
  const rows = volumes.map(({ claim, volume, isDeleted }) => [
    claim,
    volume,
    isDeleted ? 'DELETED' : 'stays: its policy is Retain',
  ]);
  return [
    `this deletes the saved states of ${namespace} (${saved.join(', ') || 'only volumes are left'}); --undo cannot return to them afterwards`,
    ...(rows.length === 0 ? [] : ['', formatTextTable([['CLAIM', 'FORMER VOLUME', 'CONTENT'], ...rows])]),
    ...(volumes.some(({ isDeleted }) => isDeleted)
      ? ['note: a volume with snapshots keeps its space until they are deleted']
      : []),
  ];
}

function linesOf(type: RestoreChange['type'], changes: readonly RestoreChange[]): string[] {
  if (type === 'changed')
    return [
      'changed',
      ...changes.flatMap(({ title, fields = [], isRecreated }) => [
        `  ${title}${isRecreated ? ' (deleted and created again)' : ''}`,
        ...fields.map((field) => `    ${field}`),
      ]),
    ];
  // Only long lists of added objects are shortened; removed objects are always listed in full.
  const isLong = type === 'added' && changes.length > NAMED_MAX;
  const kinds = Map.groupBy(changes, ({ title }) => title.split(' ')[0] ?? '');
  const words = [...kinds].map(([kind, all]) => {
    const names = all.map(({ title }) => title.slice(kind.length + 1));
    const shown =
      isLong && names.length > NAMED_MAX
        ? [...names.slice(0, NAMED_MAX), `and ${names.length - NAMED_MAX} more`]
        : names;
    return `  ${kind} ${shown.join(', ')}`;
  });
  return [type, ...words];
}

function fateOf({ fate, usedBytes, cutAt = '', why = '', volume, doubt }: ClaimRestoreOutcome): [string, string] {
  if (fate === 'filled')
    return [formatMebibytes(usedBytes), `as it was at ${cutAt.slice(0, 19)}Z${doubt ? `; ${doubt}` : ''}`];
  if (fate === 'attached') return ['its own volume', `${volume}, ${doubt ?? 'with what is on it now'}`];
  if (fate === 'waiting') return ['PENDING', `it waits for the PersistentVolume ${volume}: ${why}`];
  return fate === 'kept' ? ['stays as it is', why] : ['EMPTY', why];
}

/** Shows the restore's progress until it finishes. Ctrl-C stops only this command; the restore continues. */
async function follow(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
  { id, plan, backup }: PlannedRestoreResponse,
  isJson: boolean,
): Promise<number> {
  const { steps, end, error } = await followRestore({
    request: async (isFirst) =>
      (await requestRestore(layout, shape, isFirst ? '' : '/look', isFirst ? { run: id } : { id })) as RestoreProgress,
    print: (line) => void (isJson || console.log(line)),
  });
  if (isJson) console.log(JSON.stringify({ backup, plan, ...end, error }, null, 2));
  if (end === undefined) {
    const isSaved = steps.some((step) => step.startsWith(FIXED_TEXTS.restoreStateSaved));
    const next = `repeat the command${isSaved && plan.undoes === undefined ? ', or go back with --undo' : ''}`;
    throw new KontikiError('RESTORE_FAILED', `${error ?? 'the restore stopped early'}; ${next}`, 'later');
  }
  const { unready, ms } = end;
  const troubles = [...end.troubles, ...(plan.missing ?? []).map(({ claim, why }) => `the data of ${claim}: ${why}`)];
  if (!isJson && plan.forgets !== undefined) console.log(`${plan.to} has no saved states left`);
  else if (!isJson) {
    for (const trouble of troubles) console.log(`NOT RESTORED ${trouble}`);
    for (const one of unready) console.log(`not ready: ${one}`);
    const isWhole = troubles.length + unready.length === 0;
    const [what, whole] = plan.claim
      ? [`${plan.to}/${plan.claim.as}`, 'restored']
      : [plan.to, 'restored, and its Pods are ready'];
    console.log(`${what} is ${isWhole ? whole : 'restored in part'}, after ${(ms / 1000).toFixed(1)} s`);
    const back = plan.undoes === undefined ? '--undo' : `--undo --saved ${plan.savesAs}`;
    if (plan.savesAs !== undefined)
      console.log(
        withUserInvocation(
          `'kontiki restore ${plan.to} ${back}' reverts this; 'kontiki restore ${plan.to} --forget' deletes the saved state`,
        ),
      );
  }
  return troubles.length === 0 && unready.length === 0 ? 0 : 1;
}
