/**
 * Static Pods: Pods that are defined by files on the node and run regardless of the API server. Each has a mirror Pod
 * that makes it visible in the API. Deleting the mirror Pod has no effect; removing the file stops the Pod.
 */
import { isApiError } from '#src/api/api-error.ts';
import { applyDefaults } from '#src/api/defaults.ts';
import { findKindByResource } from '#src/api/kinds.ts';
import { formatTime } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { validateCreate } from '#src/api/validation.ts';
import { MIRROR_POD_ANNOTATION } from '#src/api/well-known.ts';
import { NODES, PODS } from '#src/api/resources.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Client } from '#src/client/client.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { createSha256, toHex } from '#src/base/sha256.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';
import { reportOrClearProblem } from '#src/base/problems.ts';

const WRONG_FILE: ProblemKind = {
  part: 'static-pods',
  effect: 'The Pod of that file does not start, or keeps its earlier form.',
  remedy: 'Correct the file.',
};

/** The interval of Kubernetes' fileCheckFrequency. */
const POLL_MS = 20_000;
const HASH = 'kubernetes.io/config.hash';
const SOURCE = 'kubernetes.io/config.source';

/** The content of one file: its object, or the reason why it has none. */
export interface StaticPodFile {
  name: string;
  object?: unknown;
  error?: string;
}

export const isMirrorPod = ({ metadata }: Pod): boolean => metadata.annotations?.[MIRROR_POD_ANNOTATION] !== undefined;
/**
 * Returns true for a static Pod. A Pod from the API can carry the same annotation, but it always has a resourceVersion.
 */
export const isStaticPod = ({ metadata }: Pod): boolean =>
  metadata.annotations?.[SOURCE] === 'file' && metadata.resourceVersion === undefined;

export interface StaticPods {
  start(): void;
  stop(): void;
  /** Resolves when the manifest files have been read once. Until then, no static Pod can be assumed to be deleted. */
  readonly read: Promise<void>;
  list(): Pod[];
  /** Called when a mirror Pod has changed. */
  mirrorChanged(): void;
  mirrorOf(pod: Pod): Pod | undefined;
}

/** Converts the content of a manifest file into a static Pod, or returns an error message if it is invalid. Pure. */
export function parseStaticPod(object: unknown, nodeName: string): Pod | string {
  const given = structuredClone(object) as Partial<Pod> | null;
  if (typeof given !== 'object' || given === null || given.kind !== 'Pod' || given.apiVersion !== 'v1')
    return 'it holds no Pod of apiVersion v1';
  const kind = findKindByResource(PODS);
  if (!kind || typeof given.metadata?.name !== 'string') return 'metadata.name is missing';
  const digest = createSha256();
  digest.update(new TextEncoder().encode(`${nodeName} ${JSON.stringify(object)}`));
  const hash = toHex(digest.digest()).slice(0, 32);
  const uid = hash.replace(/^(.{8})(.{4})(.{4})(.{4})(.{12})$/, '$1-$2-$3-$4-$5');
  const pod = {
    ...given,
    metadata: {
      ...given.metadata,
      name: `${given.metadata.name}-${nodeName}`,
      namespace: given.metadata.namespace ?? 'default',
      uid,
      annotations: { ...given.metadata.annotations, [HASH]: hash, [SOURCE]: 'file' },
    },
    spec: { containers: [], ...given.spec, nodeName },
  } as Pod;
  delete pod.status;
  delete pod.metadata.resourceVersion;
  try {
    // A static Pod runs regardless of its node's taints, so its mirror Pod must not be evicted.
    if (pod.spec) pod.spec.tolerations = [...(pod.spec.tolerations ?? []), { operator: 'Exists', effect: 'NoExecute' }];
    applyDefaults(kind, pod);
    const [cause] = validateCreate(kind, pod);
    return cause ? `${cause.field}: ${cause.message}` : pod;
  } catch (error) {
    return errorMessageOf(error);
  }
}

interface StaticPodOptions {
  client: Client;
  clock: Clock;
  log: Log;
  nodeName: string;
  /** Reads the files of static Pods; absent if this node has none. */
  files: (() => Promise<StaticPodFile[]>) | undefined;
  /** The Pods of this node in the API. */
  stored: () => Pod[];
  changed: () => void;
}

export function createStaticPods(options: StaticPodOptions): StaticPods {
  const { clock, log, nodeName, files } = options;
  const mirrors = createMirrors(options);
  const first = Promise.withResolvers<void>();
  /** The static Pods, keyed by file name. */
  let known = new Map<string, Pod>();
  let reported = '';

  async function reloadFiles(read: () => Promise<StaticPodFile[]>): Promise<void> {
    const next = new Map<string, Pod>();
    const problems: string[] = [];
    for (const { name, object, error } of await read()) {
      const pod = error ?? parseStaticPod(object, nodeName);
      // An invalid file may be only partly written, so the Pod from its previous content keeps running.
      const kept = typeof pod === 'string' ? known.get(name) : pod;
      if (typeof pod === 'string') problems.push(`${name}: ${pod}`);
      if (kept) next.set(name, kept);
    }
    if (problems.length > 0 && problems.join('\n') !== reported)
      log.warn('failed to read some static Pod manifests', { problems: problems.join('; ') });
    reported = problems.join('\n');
    reportOrClearProblem(log.problems, WRONG_FILE, problems.length === 0 ? undefined : problems.join('; '));
    const uids = (pods: Map<string, Pod>): string => [...pods.values()].map(({ metadata }) => metadata.uid).join();
    const isNew = uids(next) !== uids(known);
    known = next;
    first.resolve();
    if (isNew) options.changed();
    await mirrors.sync([...next.values()]);
  }

  const loop = createLoop({
    clock,
    run: () => files && reloadFiles(files),
    pauseMs: POLL_MS,
    failed: (error) => log.warn('failed to read the static Pod manifests', { error: errorMessageOf(error) }),
    log,
    problem: {
      part: 'static-pods',
      effect: 'Changes of static Pods have no effect.',
      needsLeader: true,
    },
  });
  return {
    start() {
      if (files) loop.start(0);
      else first.resolve();
    },
    stop() {
      loop.stop();
      mirrors.stop();
    },
    read: first.promise,
    list: () => [...known.values()],
    mirrorChanged: () => void mirrors.sync(),
    mirrorOf: (pod) => mirrors.of(pod),
  };
}

interface Mirrors {
  /** Creates mirror Pods for `pods` (by default, the Pods of the previous call) and deletes all other mirror Pods. */
  sync(pods?: readonly Pod[]): Promise<void>;
  of(pod: Pod): Pod | undefined;
  stop(): void;
}

function createMirrors({ client, clock, log, stored }: StaticPodOptions): Mirrors {
  /** The static Pods that need a mirror Pod; undefined until the files have been read. */
  let wanted: readonly Pod[] | undefined;
  let syncing = false;
  let again = false;
  let stopped = false;

  /**
   * Finds the mirror Pod by the hash of the file's current content, because an outdated mirror Pod has the same name.
   */
  const of = ({ metadata }: Pod): Pod | undefined =>
    stored().find(
      (one) => isMirrorPod(one) && one.metadata.annotations?.[MIRROR_POD_ANNOTATION] === metadata.annotations?.[HASH],
    );

  /**
   * Only logs the error, so that one rejected mirror Pod (for example, in a missing namespace) does not block the
   * others.
   */
  function reportLater(error: unknown): void {
    if (!isApiError(error, 'AlreadyExists'))
      log.debug('failed to sync the mirror Pod of a static Pod; retrying', { error: errorMessageOf(error) });
  }

  async function create(pod: Pod): Promise<void> {
    const { uid: _uid, ...metadata } = pod.metadata;
    const annotations = {
      ...metadata.annotations,
      [MIRROR_POD_ANNOTATION]: metadata.annotations?.[HASH] ?? '',
      'kubernetes.io/config.seen': formatTime(clock.wallMs()),
    };
    const { namespace = '' } = metadata;
    const name = pod.spec?.nodeName ?? '';
    const uid = (await client.get(NODES, name)).metadata?.uid ?? '';
    const ownerReferences = [{ apiVersion: 'v1', kind: 'Node', name, uid, controller: true }];
    await client.create<Pod>(PODS, { ...pod, metadata: { ...metadata, annotations, ownerReferences } }, { namespace });
  }

  async function sync(pods = wanted): Promise<void> {
    wanted = pods;
    again = syncing;
    if (syncing || stopped || wanted === undefined) return;
    syncing = true;
    try {
      const byHash = new Map(wanted.map((pod) => [pod.metadata.annotations?.[HASH], pod]));
      for (const mirror of stored().filter(isMirrorPod)) {
        const pod = byHash.get(mirror.metadata.annotations?.[MIRROR_POD_ANNOTATION]);
        if (pod && mirror.metadata.deletionTimestamp === undefined) continue;
        const { namespace = '', name = '' } = mirror.metadata;
        await client.delete(PODS, name, { namespace, gracePeriodSeconds: 0 }).catch(reportLater);
      }
      for (const pod of wanted) if (!of(pod)) await create(pod).catch(reportLater);
    } finally {
      syncing = false;
    }
    if (again) await sync();
  }

  return {
    sync,
    of,
    stop() {
      stopped = true;
    },
  };
}
