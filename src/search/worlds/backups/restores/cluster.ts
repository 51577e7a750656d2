/** One server with the real API, admission, controllers and restore service, and a folder with real backups of its objects. */
import { createControllers } from '#actors/controllers/controllers.ts';
import { backupName, formatBackupTimestamp } from '#src/backups/format/backup-names.ts';
import { generateBackupChunks } from '#src/backups/format/backup.ts';
import { createDirectoryBackupTarget } from '#src/backups/places/directory-target.ts';
import type { BackupTarget } from '#src/backups/places/target.ts';
import type { BackupVolumeReader } from '#src/backups/restore/restore-executor.ts';
import { RestoreService } from '#src/backups/restore/restores.ts';
import { checkBackupSettings } from '#src/backups/settings.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { Client } from '#src/client/client.ts';
import type { RaftMembership } from '#src/consensus/replica/replica.ts';
import { MEMORY_REPLICA_TERM, MemoryReplica } from '#src/node/memory-cluster/memory-replica.ts';
import { createRegistry } from '#src/server/registry/registry.ts';
import { createSimCrypto } from '#src/sim/crypto.ts';
import { createSimLog } from '#src/sim/log.ts';
import { createSimRandom, type Prng } from '#src/sim/random.ts';
import { SIM_BACKUP_KEY } from '#src/search/worlds/backups/cluster.ts';
import { SimBackupPlace } from '#src/search/worlds/backups/place.ts';
import { SimRestoreMachines } from './machines.ts';

export const SIM_RESTORE_PLACE = { directory: '/backups' };
const CLUSTER_ID = 'c0ffee00';
const VOLUME_BYTES = 1024 ** 3;
const FREE_BYTES = 10 * VOLUME_BYTES;

export class SimRestoreCluster {
  readonly client: Client;
  readonly machines: SimRestoreMachines;
  readonly restores: RestoreService;
  /** How long the place takes to list the files of a volume. */
  listingMs = 0;
  readonly #clock: Clock;
  readonly #replica: MemoryReplica;
  readonly #target: BackupTarget;
  /** The content of each volume, by the time of the backup. */
  readonly #contents = new Map<string, Map<string, number>>();

  constructor(clock: Clock, prng: Prng) {
    const ports = { clock, log: createSimLog(clock), random: createSimRandom(prng) };
    const replica = new MemoryReplica(clock);
    const registry = createRegistry({
      ...ports,
      proposer: replica,
      reader: replica,
      config: { serviceCidr: '10.96.0.0/16' },
    });
    const clientOf = (user: string): Client =>
      registry.clientFor({ user, groups: ['system:masters', 'system:authenticated'] });
    const controllerClient = clientOf('system:kube-controller-manager');
    this.#clock = clock;
    this.#replica = replica;
    this.#target = createDirectoryBackupTarget(
      new SimBackupPlace('backups', 'folder').diskOf(clock),
      SIM_RESTORE_PLACE.directory,
    );
    this.client = clientOf('system:apiserver');
    this.machines = new SimRestoreMachines({ ...ports, client: this.client });
    const { wholeCopies, alive } = this.machines;
    // The only call to the driver is a fence.
    const callDriver = (): Promise<object> => Promise.resolve({});
    createControllers({ ...ports, client: controllerClient, wholeCopies, callDriver }).start(MEMORY_REPLICA_TERM);
    registry.quotas.start(MEMORY_REPLICA_TERM);
    const unused = (): Promise<never> => Promise.reject(new Error('this world has no images and no cluster restore'));
    this.restores = new RestoreService({
      clock,
      controllerClient,
      wholeCopies,
      client: this.client,
      clusterId: CLUSTER_ID,
      crypto: createSimCrypto({ clock, prng: prng.fork('crypto') }),
      wire: { self: 'a', onRequest: () => undefined } satisfies Partial<Peers> as unknown as Peers,
      membership: { status: () => ({ voters: ['a'], learners: [] }) } as unknown as RaftMembership,
      uuid: () => ports.random.uuid(),
      parse: JSON.parse,
      openPlace: () => this.#target,
      volumes: { contents: ({ time }) => this.#readerOf(this.#contents.get(time)!), createEmpty: unused },
      images: { open: unused },
      replicated: unused,
      room: async () => alive.map((node) => ({ node, freeBytes: FREE_BYTES })),
      keys: () => [SIM_BACKUP_KEY.clusterKey],
    });
  }

  /** Writes a backup, and returns what its check finds in the way of a restore. */
  async backUp(): Promise<string[]> {
    const takenAtMs = this.#clock.wallMs();
    const name = backupName(CLUSTER_ID, takenAtMs);
    const facts = {
      clusterId: CLUSTER_ID,
      node: 'a',
      term: MEMORY_REPLICA_TERM,
      voters: ['a'],
      takenAtMs,
      keys: SIM_BACKUP_KEY,
    };
    const contents = new Map([...this.machines.volumes].map(([id, { content }]) => [id, content]));
    this.#contents.set(formatBackupTimestamp(takenAtMs), contents);
    await this.#target.write(
      name,
      generateBackupChunks(this.#replica.store, facts, () => Promise.resolve()),
    );
    return await this.restores.findObstacles(
      this.#target,
      name,
      checkBackupSettings({ schedule: '@daily', ...SIM_RESTORE_PLACE }),
    );
  }

  #readerOf(contents: ReadonlyMap<string, number>): BackupVolumeReader {
    return {
      find: async (id) => {
        await pause(this.#clock, this.listingMs);
        const content = contents.get(id);
        return content === undefined
          ? undefined
          : { cutAt: new Date(content).toISOString(), bytes: VOLUME_BYTES, usedBytes: 1 };
      },
      fill: async (id, to) => {
        if (to.bytes > FREE_BYTES) throw new Error(`no node has room for ${to.bytes} bytes`);
        this.machines.addVolume(to.id, contents.get(id)!);
      },
      drop: async (id) => void this.machines.volumes.delete(id),
    };
  }
}
