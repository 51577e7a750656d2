/**
 * Three servers that run the real schedule, writer, uploads and restores of backups. What is around them is a model: the
 * links, the choice of the leader, the API's objects, the volumes (volumes.ts) and the nodes' images.
 */
import { ApiError } from '#src/api/api-error.ts';
import type { ConfigMap } from '#src/api/objects/namespace.ts';
import { generateBackupChunks } from '#src/backups/format/backup.ts';
import { createDirectoryBackupTarget } from '#src/backups/places/directory-target.ts';
import { ImageBackups } from '#src/backups/image-backups.ts';
import type { BackupPlaceOpener } from '#src/backups/places/locate.ts';
import { BACKUP_STATUS_CONFIG_MAP, type BackupStatusRecord } from '#src/backups/record.ts';
import { createS3BackupTarget } from '#src/backups/places/s3-target.ts';
import { createBackupSchedule } from '#src/backups/schedule.ts';
import type { BackupSettings } from '#src/backups/settings.ts';
import { createVolumeBackupService, type VolumeBackupService } from '#src/backups/volume-backups.ts';
import type { VolumeBackupLimits } from '#src/backups/write/volume-packer.ts';
import { serveBackupWriteRequests } from '#src/backups/write/writer.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { Client } from '#src/client/client.ts';
import type { LoadedImage } from '#src/client/loaded-images.ts';
import { clusterKeyIdOf } from '#src/cluster/own-key.ts';
import type { RaftMembership } from '#src/consensus/replica/replica.ts';
import { createStore } from '#src/consensus/store/store.ts';
import type { SimNodeClock, SimWorld } from '#src/sim/clock.ts';
import { createSimLog } from '#src/sim/log.ts';
import { createSimRandom, type Prng } from '#src/sim/random.ts';
import type { SimBucket } from './bucket.ts';
import type { SimBackupPlace } from './place.ts';
import { collectPages, SIM_PAGE_COMPRESSION, type SimBackedUpVolumes } from './volumes.ts';

export const SIM_BACKUP_SERVERS = ['a', 'b', 'c'];
const CLUSTER_KEY = 'ab'.repeat(32);
export const SIM_BACKUP_KEY = { clusterKey: CLUSTER_KEY, keyId: clusterKeyIdOf(CLUSTER_KEY) };
const CALL_MS = 5;
const NO_HASH = new Uint8Array(32);

export interface SimBackupSurroundings {
  world: SimWorld;
  prng: Prng;
  crypto: Crypto;
  /** Lower limits than the shipped ones, so that small volumes reach them. */
  limits: (VolumeBackupLimits & { fewFiles: number }) | undefined;
  places: ReadonlyMap<string, { place: SimBackupPlace; bucket: SimBucket }>;
}

export interface SimBackupServer {
  readonly name: string;
  readonly clock: SimNodeClock;
  readonly log: Log;
  readonly handlers: Map<string, (from: string, payload: unknown) => Promise<unknown>>;
  /** Fails the requests that this server is answering. */
  readonly answering: Set<() => void>;
  readonly openPlace: BackupPlaceOpener;
  readonly wire: Peers;
  volumes: VolumeBackupService;
  onLeadership: (term: number | undefined) => void;
  /** What the metrics say: by when each claim needs its next backup. */
  deadlines: Map<string, number>;
}

/** What the objects in a backup name. */
export interface SimBackupObjects {
  takenMs: number;
  volumes: string[];
  /** The claim groups of its Pods. */
  groups: string[][];
  images: string[];
  /** The claims that they lack, because a restore had deleted them. */
  unrestored: string[];
}

export const simImageOf = (digest: string): LoadedImage => ({
  name: `app:${digest}`,
  digest,
  imageId: digest,
  loadedAt: '',
});

export class SimBackupCluster {
  readonly id: string;
  readonly volumes: SimBackedUpVolumes;
  readonly servers = new Map<string, SimBackupServer>();
  /** All images that were ever loaded. One that is `isAway` is on no node. */
  readonly images = new Map<string, { archive: Uint8Array; isLoaded: boolean; isAway: boolean }>();
  /** The objects of each backup that was begun. The field `term` of a backup's header is the position in this list. */
  readonly backedUp: SimBackupObjects[] = [];
  /** The pages of the volumes that restores have filled, by id. */
  readonly filled = new Map<string, Uint32Array>();
  /** How far each server's wall clock is ahead. It outlasts a restart. */
  readonly aheadMs = new Map<string, number>();
  leader: string | undefined;
  /** The shortest pause of a periodic loop. Months of polls every 15 s would leave no time for anything else. */
  pollMs = 0;
  readonly #around: SimBackupSurroundings;
  readonly #maps = new Map<string, ConfigMap>();
  readonly #store = createStore();
  #term = 0;

  constructor(id: string, volumes: SimBackedUpVolumes, around: SimBackupSurroundings) {
    this.id = id;
    this.volumes = volumes;
    this.#around = around;
    this.#setMap('cluster-restore', { state: 'finished' });
    this.#setMap('login', { id: 'aWQ=', key: 'a2V5' });
  }

  get status(): BackupStatusRecord {
    return this.#maps.get(BACKUP_STATUS_CONFIG_MAP)?.data ?? {};
  }

  get loadedDigests(): string[] {
    return [...this.images].flatMap(([digest, { isLoaded }]) => (isLoaded ? [digest] : []));
  }

  setSchedule({ name, kind }: SimBackupPlace, settings: Partial<BackupSettings>): void {
    const login = { accessKeyId: { secret: 'login', key: 'id' }, secretAccessKey: { secret: 'login', key: 'key' } };
    const where =
      kind === 'folder' ? { directory: `/${name}` } : { s3: { endpoint: 'https://s3', bucket: name, ...login } };
    this.#setMap('backups', { 'backups.yaml': JSON.stringify({ ...where, rehearse: false, ...settings }) });
  }

  elect(name: string | undefined): void {
    this.servers.get(this.leader ?? '')?.onLeadership(undefined);
    this.leader = name;
    this.#term += 1;
    this.servers.get(name ?? '')?.onLeadership(this.#term);
  }

  crash(name: string): void {
    const server = this.servers.get(name);
    server?.clock.revoke();
    this.servers.delete(name);
    for (const fail of server?.answering ?? []) fail();
    if (this.leader === name) this.elect(this.servers.keys().next().value);
  }

  setClockAhead(name: string, ms: number): void {
    this.servers.get(name)?.clock.jumpWall(ms - (this.aheadMs.get(name) ?? 0));
    this.aheadMs.set(name, ms);
  }

  start(name: string): void {
    if (this.servers.has(name)) return;
    const { world, crypto, prng } = this.#around;
    const clock = world.clock({ wallOffsetMs: this.aheadMs.get(name) ?? 0 });
    clock.shared = (pauseMs) => Math.max(pauseMs, this.pollMs);
    const wire = {
      self: name,
      states: () => [],
      onRequest: (method, handle) => void server.handlers.set(method, handle),
      request: (to, method, payload, { timeoutMs }) => this.#request(server, { to, method, payload, timeoutMs }),
    } satisfies Partial<Peers> as unknown as Peers;
    const membership = {
      status: () => ({ self: name, leader: this.leader, voters: SIM_BACKUP_SERVERS, learners: [] }),
      onLeadership: (handle: SimBackupServer['onLeadership']) => ((server.onLeadership = handle), () => undefined),
    } as unknown as RaftMembership;
    const openPlace = this.#placeOpener(clock);
    const log = createSimLog(clock);
    const parts = {
      name,
      clock,
      log,
      wire,
      openPlace,
      handlers: new Map(),
      answering: new Set(),
      deadlines: new Map(),
    };
    // The service and the schedule, which need the server, complete it below.
    const server = parts as Partial<SimBackupServer> as SimBackupServer;
    const shared = {
      wire,
      peers: wire,
      clock,
      crypto,
      membership,
      openPlace,
      clusterId: this.id,
      compression: SIM_PAGE_COMPRESSION,
      ownKey: () => SIM_BACKUP_KEY,
      otherServers: () => SIM_BACKUP_SERVERS.filter((other) => other !== name),
      coverage: async () => ({
        directories: [],
        uncovered: [],
        replicated: this.volumes.claimed.map(({ claim }) => claim!),
        unrestored: this.volumes.unrestored.map(({ id, claim }) => ({ id, claim })),
      }),
    };
    server.volumes = createVolumeBackupService({
      ...shared,
      limits: this.#around.limits,
      ports: { crypto, clock, random: createSimRandom(prng) },
      content: {
        ...this.volumes.contentFor(clock),
        fill: async ({ id, bytes }, pieces) => void this.filled.set(id, await collectPages(bytes, pieces)),
      },
      list: async () => this.volumes.views(),
      claimGroups: async () => this.volumes.groups,
      remove: () => Promise.resolve(),
    });
    serveBackupWriteRequests({
      ...shared,
      volumes: server.volumes,
      images: new ImageBackups({ ...shared, installer: undefined, withArchive: this.#withArchive }),
      loadedImages: async () => this.loadedDigests.map(simImageOf),
      chunks: () => this.#backupChunks(server),
      placeOf: undefined,
      fewFiles: this.#around.limits?.fewFiles,
      keys: () => [CLUSTER_KEY],
    });
    createBackupSchedule({
      ...shared,
      log,
      client: this.#client(clock),
      parse: JSON.parse,
      reportLast: () => undefined,
      reportNext: () => undefined,
      reportVolumes: (all) => (server.deadlines = new Map(all.map(({ claim, deadlineMs }) => [claim, deadlineMs]))),
    }).start();
    this.servers.set(name, server);
    if (this.leader === undefined) this.elect(name);
  }

  readonly #withArchive: ConstructorParameters<typeof ImageBackups>[0]['withArchive'] = async ({ wanted }, take) => {
    const { archive, isAway, isLoaded } = this.images.get(wanted.digest)!;
    if (isAway || !isLoaded) throw new KontikiError('KUBELET_NO_IMAGE', 'the node has no such image', 'never');
    return await take(
      (async function* () {
        yield archive;
      })(),
    );
  };

  async *#backupChunks({ name: node, clock }: SimBackupServer): AsyncGenerator<Uint8Array> {
    await pause(clock, CALL_MS);
    const volumes = this.volumes.claimed.map(({ id }) => id);
    const { groups } = this.volumes;
    const unrestored = this.volumes.unrestored.map(({ claim }) => claim);
    const takenMs = this.#around.world.nowMs();
    const term = this.backedUp.push({ takenMs, volumes, groups, unrestored, images: this.loadedDigests }) - 1;
    const facts = { clusterId: this.id, node, term, voters: [], takenAtMs: clock.wallMs() };
    yield* generateBackupChunks(this.#store, { ...facts, keys: { clusterKey: CLUSTER_KEY } }, () => Promise.resolve());
  }

  #placeOpener(clock: SimNodeClock): BackupPlaceOpener {
    const { places } = this.#around;
    // The bucket checks no signature, and computing them would take a fifth of a search.
    const crypto = { sha256: () => NO_HASH };
    return (at) => {
      if ('directory' in at)
        return createDirectoryBackupTarget(places.get(at.directory.slice(1))!.place.diskAtPath(clock), at.directory);
      const { bucket } = places.get(at.s3.bucket)!;
      const credentials = { accessKeyId: at.id, secretAccessKey: at.secret, region: at.s3.region };
      const http = { fetch: bucket.fetch.bind(bucket, clock) };
      return createS3BackupTarget({ settings: at.s3, credentials, http, crypto, clock });
    };
  }

  #request(
    from: SimBackupServer,
    { to, method, payload, timeoutMs }: { to: string; method: string; payload: unknown; timeoutMs: number },
  ): Promise<unknown> {
    const server = this.servers.get(to);
    if (server === undefined) return Promise.reject(new KontikiError('WIRE_UNREACHABLE', `no link to ${to}`, 'later'));
    return new Promise((resolve, reject) => {
      const answer = (settle: () => void): void => {
        timer.cancel();
        server.answering.delete(lose);
        from.clock.after(CALL_MS, settle);
      };
      const fail = (error: unknown): void =>
        answer(() =>
          reject(isKontikiError(error) ? error : new KontikiError('WIRE_HANDLER', errorMessageOf(error), 'later')),
        );
      const lose = (): void => fail(new KontikiError('WIRE_LOST', `the link to ${to} has ended`, 'later'));
      const timer = from.clock.after(timeoutMs, () =>
        fail(new KontikiError('WIRE_TIMEOUT', `${to} is silent`, 'later')),
      );
      server.answering.add(lose);
      server.handlers.get(method)!(from.name, payload).then((result) => answer(() => resolve(result)), fail);
    });
  }

  #setMap(name: string, data: Record<string, string>): void {
    const { world } = this.#around;
    const creationTimestamp = new Date(world.epochMs).toISOString();
    this.#maps.set(name, { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name, creationTimestamp }, data });
  }

  #client(clock: SimNodeClock): Client {
    const write = async (_kind: unknown, { metadata, data }: ConfigMap, { term }: { term: number }): Promise<void> => {
      await pause(clock, CALL_MS);
      if (term !== this.#term) throw new ApiError(409, 'Conflict', `the term ${term} has ended`);
      this.#setMap(metadata.name!, data!);
    };
    const get = async (_kind: unknown, name: string): Promise<ConfigMap> => {
      const object = this.#maps.get(name);
      if (object === undefined) throw new ApiError(404, 'NotFound', `there is no ${name}`);
      return object;
    };
    return { kinds: () => [], revision: () => 0, get, update: write, create: write } as unknown as Client;
  }
}
