/**
 * `kontiki volume`: shows replicated volumes, the nodes that hold their copies, and what the loss of a node would cost.
 * It also adds, moves and compares volume copies, chooses between copies whose data has diverged, and repairs file
 * systems.
 */
import type { DiagnosesResponse, ObjectIssue } from '#src/health/answers/answers.ts';
import { DATA_BESIDE_CLAIM, LOSS_BESIDE_CLAIM } from '#src/health/answers/issue-texts.ts';
import type { FileSystemRepairState } from '#src/node/storage/file-system-repair.ts';
import type { VolumesView } from '#src/node/storage/volumes.ts';
import { formatTextTable } from '../../help.ts';
import { sendRequestToNode, readRequestCredentials, requestIfSupported } from '#src/local/admin.ts';
import { chooseCluster } from '../../local/chosen-cluster.ts';
import { readClusterTopology, type ClusterFileLayout, type ClusterTopology } from '#src/local/layout.ts';
import { withUserInvocation } from '#src/local/self.ts';
import { setTimeout as sleep } from 'node:timers/promises';
import { KontikiError } from '#src/base/errors.ts';
import { DATA_FLAG, JSON_FLAG, readFlags, requireSubcommand, UsageError } from '../../usage.ts';
import type { CommandUsageForms } from '../../usage-forms.ts';
import { findVolumeByName, uniqueVolumeName } from '#src/volumes/names.ts';
import { describeDiagnoses, DIAGNOSES_PATH } from '../diagnosis/status-diagnoses.ts';
import { repairVolumeFileSystem } from './volume-repair.ts';
import { formatVolumeCopyMismatch, verifyVolumeCopies } from './volume-verify.ts';
import type { VolumeCopyView, VolumeView } from '#src/volumes/record.ts';

const TIMEOUT_MS = 15_000;
const STATUS_MS = 3000;
const PATH = '/cluster/v1/volumes';
const REPAIR_PATH = '/cluster/v1/volume-repair';
const MEBIBYTE = 1024 ** 2;

const VOLUME_FLAGS = { data: DATA_FLAG, json: JSON_FLAG };
const force = { type: 'boolean', meaning: 'even if snapshots that only this replica has are lost' } as const;
const FORCE_FLAGS = { ...VOLUME_FLAGS, force };

/** The subcommands of `kontiki volume`. `nodes` is the minimum and maximum number of node arguments. */
const VOLUME_SUBCOMMANDS = {
  add: {
    names: 'add CLAIM [NODE]',
    summary: 'add a replica',
    example: 'kontiki volume add data-db-0',
    nodes: [0, 1],
    flags: VOLUME_FLAGS,
  },
  remove: {
    names: 'remove CLAIM NODE',
    summary: 'remove the replica on a node',
    example: 'kontiki volume remove data-db-0 n3',
    nodes: [1, 1],
    flags: FORCE_FLAGS,
  },
  move: {
    names: 'move CLAIM FROM TO',
    summary: 'move a replica to another node',
    example: 'kontiki volume move data-db-0 n2 n3',
    nodes: [2, 2],
    flags: FORCE_FLAGS,
  },
  verify: {
    names: 'verify CLAIM',
    summary: 'compare the replicas',
    example: 'kontiki volume verify data-db-0',
    nodes: [0, 0],
    flags: VOLUME_FLAGS,
  },
  repair: {
    names: 'repair CLAIM',
    summary: 'check and repair the file system (ext4 only)',
    example: 'kontiki volume repair data-db-0',
    nodes: [0, 0],
    flags: VOLUME_FLAGS,
  },
  use: {
    names: 'use CLAIM NODE',
    summary: 'continue from the replica on a node, and set the others aside',
    example: 'kontiki volume use data-db-0 n2',
    nodes: [1, 1],
    flags: VOLUME_FLAGS,
  },
  discard: {
    names: 'discard CLAIM [NODE]',
    summary: 'delete a replica that was set aside',
    example: 'kontiki volume discard data-db-0 n1',
    nodes: [0, 1],
    flags: VOLUME_FLAGS,
  },
} as const;

export const VOLUME_USAGE_FORMS: CommandUsageForms = [
  {
    names: '',
    summary: 'list the replicated volumes and their replicas',
    example: 'kontiki volume',
    flags: VOLUME_FLAGS,
  },
  ...Object.values(VOLUME_SUBCOMMANDS),
];

/** The polling interval while a volume copy is being filled. */
const FILL_POLL_MS = 2000;
/** The command stops waiting for a copy that makes no progress for this long. */
const STILL_MS = 5 * 60_000;

export async function volumeCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, FORCE_FLAGS, 'any');
  const [given, claim = '', ...nodes] = flags.positionals;
  // `volume list` is the same as `volume`, by analogy with `backup list`.
  const task = given === 'list' && claim === '' ? undefined : given;
  const layout = chooseCluster(flags);
  const shape = readClusterTopology(layout);
  const ask = async (body?: object): Promise<VolumesView> =>
    (await requestIfSupported(layout, shape, {
      method: body === undefined ? 'GET' : 'POST',
      path: PATH,
      timeoutMs: TIMEOUT_MS,
      body: body ?? {},
    })) as VolumesView;
  const isForced = flags.values['force'] === true;
  const isJson = flags.values['json'] === true;
  const order = task === undefined ? undefined : readOrder({ task, claim, nodes });
  if (order?.task === 'verify') return await verifyVolumeCopies(order.claim, { ask, isJson });
  if (order?.task === 'repair') {
    const request = { method: 'POST', path: REPAIR_PATH, timeoutMs: TIMEOUT_MS };
    const askRepair = async (body: object): Promise<FileSystemRepairState> =>
      (await requestIfSupported(layout, shape, { ...request, body })) as FileSystemRepairState;
    return await repairVolumeFileSystem(order.claim, { ask: askRepair, isJson });
  }
  const view = order === undefined ? await ask() : await changeCopies({ ...order, isForced }, ask);
  const beside = view.volumes.length === 0 ? [] : await fetchDataBesideClaims(layout, shape);
  const withLoss = (volume: VolumeView): VolumeView =>
    beside?.some(({ namespace, name }) => `${namespace}/${name}` === volume.claim) === true
      ? { ...volume, loss: LOSS_BESIDE_CLAIM }
      : volume;
  if (isJson) {
    console.log(JSON.stringify({ ...view, volumes: view.volumes.map(withLoss) }, null, 2));
    return 0;
  }
  if (view.volumes.length === 0) console.log('no replicated volumes; a claim with the class replicated creates one');
  else
    console.log(
      formatTextTable([
        ['CLAIM', 'SIZE', 'WRITTEN ON', 'REPLICAS', 'IF A NODE IS LOST'],
        ...view.volumes.map((one) => cellsOf(withLoss(one), view.volumes)),
      ]),
    );
  for (const line of view.volumes.flatMap((one) => notesOf(one, view.volumes))) console.log(withUserInvocation(line));
  for (const { node, missing } of view.unable) console.log(`${node} carries none: ${missing}`);
  if (beside === undefined) console.log('unknown: whether Pods keep data beside their claims');
  else for (const line of describeDiagnoses({ diagnoses: beside, unobserved: [] })) console.log(line);
  return 0;
}

/** Returns undefined if no node tells. The copies are worth showing without it. */
async function fetchDataBesideClaims(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
): Promise<ObjectIssue[] | undefined> {
  const request = { method: 'GET', path: DIAGNOSES_PATH, timeoutMs: STATUS_MS, body: {} };
  const judged = (await requestIfSupported(layout, shape, request).catch(() => undefined)) as
    | DiagnosesResponse
    | undefined;
  return judged?.diagnoses.filter(({ state }) => state === DATA_BESIDE_CLAIM);
}

interface Order {
  task: keyof typeof VOLUME_SUBCOMMANDS;
  /** The claim as `namespace/name`, or the id of a volume. */
  claim: string;
  nodes: string[];
}

function readOrder(given: { task: string; claim: string; nodes: string[] }): Order {
  const task = requireSubcommand(given.task, ['add', 'remove', 'move', 'verify', 'repair', 'use', 'discard']);
  const [least, most] = VOLUME_SUBCOMMANDS[task].nodes;
  if (given.claim === '' || given.nodes.length < least || given.nodes.length > most)
    throw new UsageError(`the usage is 'volume ${VOLUME_SUBCOMMANDS[task].names}'`);
  const claim = given.claim.includes('/') || given.claim.startsWith('pvc-') ? given.claim : `default/${given.claim}`;
  return { task, claim, nodes: given.nodes };
}

/**
 * Adds, removes or moves a volume copy. A move adds the new copy before removing the old one, so redundancy never
 * drops, and an interrupted move leaves one copy too many.
 */
async function changeCopies(
  given: Order & { isForced: boolean },
  ask: (body?: object) => Promise<VolumesView>,
): Promise<VolumesView> {
  const { task, claim } = given;
  const [first = '', second = ''] = given.nodes;
  if (task !== 'move' && task !== 'remove') return await ask({ claim, [task]: first });
  const removal = { claim, remove: first, ...(given.isForced && { force: true }) };
  let volume = findVolumeByName(claim, (await ask()).volumes);
  const copyOn = (node: string): VolumeCopyView | undefined => volume.copies.find((copy) => copy.node === node);
  if (task === 'remove') {
    const { lastSnapshots = [] } = copyOn(first) ?? {};
    // If no other in-sync copy exists, send the request anyway: the cluster refuses to remove the last copy of the
    // data, whatever the flags.
    const hasOther = volume.copies.some(({ node, state, isThere }) => node !== first && state === 'whole' && isThere);
    if (lastSnapshots.length === 0 || given.isForced || !hasOther) return await ask(removal);
    throw new KontikiError(
      'VOLUME_COPIES',
      `only ${first} has the snapshot ${lastSnapshots.join(' and ')}: 'kontiki volume move' moves it too, and --force loses it`,
      'never',
    );
  }
  if (copyOn(first) === undefined) throw new UsageError(`${first} has no replica of ${claim}`);
  if (first === second) throw new UsageError(`FROM and TO are both ${first}`);
  // The new copy may already exist from an earlier attempt.
  if (copyOn(second) === undefined) volume = findVolumeByName(claim, (await ask({ claim, add: second })).volumes);
  for (let shown = '', shownMs = performance.now(); ; volume = findVolumeByName(claim, (await ask()).volumes)) {
    const copy = copyOn(second);
    if (copy === undefined)
      throw new KontikiError(
        'VOLUME_COPIES',
        `the replica on ${second} was removed meanwhile; the replica on ${first} is kept`,
        'never',
      );
    const text = describeMoveProgress(copy, given.isForced);
    if (text === undefined) return await ask(removal);
    if (text !== shown) {
      console.error(text);
      [shown, shownMs] = [text, performance.now()];
    } else if (performance.now() - shownMs > STILL_MS)
      throw new KontikiError(
        'VOLUME_COPIES',
        `the replica on ${second} has received no data for ${STILL_MS / 60_000} minutes; the replica on ${first} is kept: see 'kontiki status', and repeat the command`,
        'later',
      );
    await sleep(FILL_POLL_MS);
  }
}

const snapshotsText = (count: number): string => `${count} ${count === 1 ? 'snapshot' : 'snapshots'}`;

/**
 * Describes the progress of a new volume copy, or returns undefined once the copy is complete enough for the move to
 * continue.
 */
export function describeMoveProgress(copy: VolumeCopyView, isForced: boolean): string | undefined {
  const { node, state, isUnconfirmed, missingMiB, missingSnapshots, receivedMiB = 0 } = copy;
  if (!copy.isThere) return `waiting for ${node}, which does not answer`;
  if (state !== 'whole' || isUnconfirmed === true)
    return `the replica on ${node} is being filled${missingMiB === undefined ? '' : `: ${missingMiB} MiB are left`}`;
  if (missingSnapshots === undefined || isForced) return undefined;
  return `the replica on ${node} is fetching ${snapshotsText(missingSnapshots)}: ${receivedMiB} MiB so far`;
}

function cellsOf(volume: VolumeView, all: readonly VolumeView[]): string[] {
  const { id, claim, bytes, writer, copies, wanted, loss, ...more } = volume;
  const { snapshots = 0, isDeleted = false } = more;
  const unique = uniqueVolumeName(volume, all);
  const full = claim === undefined || claim === unique ? unique : `${id} (${claim})`;
  const name = isDeleted ? `${id} (deleted, kept for ${snapshotsText(snapshots)})` : full;
  const descriptions = copies.map((copy) => {
    const { node, state, isThere, missingMiB, isEmpty, isUnconfirmed, missingSnapshots, damage } = copy;
    const behind = isEmpty ? 'empty' : !missingMiB ? 'behind' : `${missingMiB} MiB behind`;
    const notes = [
      ...(state === 'whole' ? [] : [behind]),
      ...(isThere ? [] : ['no answer']),
      ...(isUnconfirmed ? ['not confirmed'] : []),
      ...(missingSnapshots ? [`lacks ${snapshotsText(missingSnapshots)}`] : []),
      ...(damage?.repairedBlocks ? [`${blocksText(damage.repairedBlocks)} repaired`] : []),
    ];
    return notes.length === 0 ? node : `${node} (${notes.join(', ')})`;
  });
  const few = copies.length < wanted ? ` of ${wanted}` : '';
  const written = writer === undefined ? '-' : `${writer}${more.isUnmounted ? ' (not mounted)' : ''}`;
  return [name, `${Math.round(bytes / MEBIBYTE)} MiB`, written, descriptions.join(', ') + few, loss];
}

const blocksText = (count: number): string => `${count} damaged ${count === 1 ? 'block' : 'blocks'}`;

/** Returns the notes about a volume that are printed below the table: what an administrator must know or decide. */
function notesOf(volume: VolumeView, all: readonly VolumeView[]): string[] {
  const { id, claim, copies, setAside = [], lostSnapshots = [], isFound, mismatch } = volume;
  const name = uniqueVolumeName(volume, all);
  return [
    ...(mismatch === undefined ? [] : [formatVolumeCopyMismatch(name, mismatch)]),
    ...setAside.map(
      ({ node, writtenAt, usedBytes }) =>
        `${name}: a replica on ${node} is set aside (${Math.ceil(usedBytes / MEBIBYTE)} MiB, last written ${writtenAt.slice(0, 19)}Z); it may have ` +
        `writes that the volume in use lacks. 'kontiki volume use ${name} ${node}' switches to it, 'kontiki volume discard ${name} ${node}' deletes it`,
    ),
    ...copies.flatMap(({ node, trouble }) =>
      trouble === undefined ? [] : [`${name}: the replica on ${node} cannot be opened: ${trouble}`],
    ),
    ...copies.flatMap(({ node, damage: { damagedBlocks = 0 } = {} }) =>
      damagedBlocks === 0 ? [] : [`${name}: the replica on ${node} has ${blocksText(damagedBlocks)} to repair`],
    ),
    ...lostSnapshots.map((snapshot) => `${name}: the snapshot ${snapshot} is lost, since no replica has it any more`),
    ...(isFound === true && claim === undefined
      ? [
          `${id}: the restored cluster did not know this volume. A PersistentVolume with this volumeHandle uses it, 'kontiki volume discard ${id}' deletes it`,
        ]
      : []),
  ];
}

/**
 * Returns the lines of `kontiki status` about volumes that lack a copy or need a decision. `node` is the node to query:
 * the leader, or another node that responds.
 */
export async function fetchDegradedVolumeLines(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
  node: string,
): Promise<string[]> {
  const asked = shape.nodes.find(({ name }) => name === node) ?? shape.nodes[0];
  if (asked === undefined) return [];
  // A node of an earlier release has no replicated volumes.
  const found = await sendRequestToNode(readRequestCredentials(layout), asked, {
    method: 'GET',
    path: PATH,
    timeoutMs: STATUS_MS,
  }).catch(() => undefined);
  const { volumes = [] } = (found ?? {}) as Partial<VolumesView>;
  return volumes.flatMap((volume) => {
    const { copies, wanted, loss } = volume;
    const whole = copies.filter(({ state, isThere, isUnconfirmed }) => state === 'whole' && isThere && !isUnconfirmed);
    return [
      ...(whole.length < wanted ? [`${uniqueVolumeName(volume, volumes)}: ${loss}`] : []),
      ...notesOf(volume, volumes),
    ].map((line) => `volume ${line}`);
  });
}
