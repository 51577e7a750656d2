/**
 * Test fixture: a registry over an encrypted store in virtual time, with everything that the leader's re-encryption
 * loop needs.
 */
import type { KubeObject } from '#src/api/object.ts';
import { SECRETS } from '#src/api/resources.ts';
import { createSimLog } from '#src/sim/log.ts';
import { createMissingObjects, defaultNamespaceObjects } from '#src/server/registry/first-objects.ts';
import { createRegistry } from '#src/server/registry/registry.ts';
import {
  createEncryptionAtRest,
  type EncryptionAtRest,
  type EncryptionAtRestOptions,
} from '#src/server/registry/encryption/encryption.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { createSimCrypto } from '#src/sim/crypto.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { ADMIN } from '#test/support/api-fixture.ts';
import { memoryReplica, type MemoryReplica } from '#test/support/memory-replica.ts';
import { runFor, settle } from '#test/support/virtual.ts';

export const MARKER = 'marker-of-a-secret';
export const PLACE = { namespace: 'default', name: 'db' };
export const secretKey = (name: string): string => `/registry/core/secrets/default/${name}`;

export const secretOf = (name: string, text = MARKER): KubeObject =>
  ({
    apiVersion: 'v1',
    kind: 'Secret',
    metadata: { name, namespace: 'default' },
    data: { password: btoa(text) },
  }) as KubeObject;

export function sealedFixture(options: Partial<EncryptionAtRestOptions> & { replica?: MemoryReplica } = {}) {
  const world = createSimWorld();
  const clock = world.clock();
  const lines: string[] = [];
  const log = createSimLog(clock, ({ message, fields }) => lines.push(`${message} ${JSON.stringify(fields)}`));
  const { replica = memoryReplica(), ...rest } = options;
  const random = createSimRandom(createPrng(7));
  let commandVersion = 3;
  const make = (changes: Partial<EncryptionAtRestOptions> = {}): EncryptionAtRest =>
    createEncryptionAtRest({
      random,
      clock,
      log,
      proposer: replica.proposer,
      reader: replica.reader,
      crypto: createSimCrypto({ clock, prng: createPrng(9) }),
      clusterKeys: () => [new Uint8Array(32).fill(5)],
      isNew: true,
      commandVersion: () => commandVersion,
      appliedIndex: () => replica.store.appliedIndex,
      forgetHistory: (revision) => replica.compact(revision),
      ...rest,
      ...changes,
    });
  const sealing = make();
  const registryOf = ({ proposer, reader }: Pick<EncryptionAtRest, 'proposer' | 'reader'>) =>
    createRegistry({ clock, random, log, proposer, reader, config: { serviceCidr: '10.96.0.0/16' } });
  const admin = registryOf(sealing).clientFor(ADMIN);
  const run = <T>(promise: Promise<T>): Promise<T> => settle(world, promise);
  const raw = (name = PLACE.name): string =>
    new TextDecoder('latin1').decode(replica.store.get(secretKey(name))?.bytes);
  return {
    world,
    clock,
    replica,
    sealing,
    admin,
    lines,
    make,
    registryOf,
    run,
    raw,
    runFor: (ms: number) => runFor(world, ms),
    setVersion: (version: number) => void (commandVersion = version),
    begin: async () => {
      sealing.reconciler.start(1);
      await runFor(world, 100);
      await run(createMissingObjects(admin, defaultNamespaceObjects()));
    },
    create: (name = PLACE.name, text = MARKER) => run(admin.create(SECRETS, secretOf(name, text))),
    report: () => run(sealing.admin.report()),
  };
}
