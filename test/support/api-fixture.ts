/**
 * Test fixture: a registry and its server over an in-memory replica, in virtual time, with the default namespaces
 * created.
 */
import { createSimLog } from '#src/sim/log.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { createSimWorld, type SimNodeClock, type SimWorld } from '#src/sim/clock.ts';
import type { Transaction } from '#src/base/store/command.ts';
import type { Client, Identity } from '#src/client/client.ts';
import { IMPOSSIBLE_TRANSITION } from '#actors/controllers/actor-host.ts';
import { createMissingObjects, defaultNamespaceObjects } from '#src/server/registry/first-objects.ts';
import {
  createRegistry,
  type Registry,
  type RegistryConfig,
  type RegistryPorts,
} from '#src/server/registry/registry.ts';
import { memoryReplica, type MemoryReplica } from './memory-replica.ts';
import { settle } from './virtual.ts';

export const ADMIN: Identity = { user: 'admin', groups: ['system:masters', 'system:authenticated'] };

export interface ApiFixture {
  world: SimWorld;
  clock: SimNodeClock;
  replica: MemoryReplica;
  registry: Registry;
  admin: Client;
  log: ReturnType<typeof createSimLog>;
  /** Runs virtual time until the promise settles. */
  run: <T>(promise: Promise<T>) => Promise<T>;
}

type Options = Pick<
  RegistryPorts,
  | 'http'
  | 'tokens'
  | 'measureNode'
  | 'jwtVerifier'
  | 'isFederated'
  | 'settingsChecks'
  | 'podCidrOf'
  | 'routingWarnings'
  | 'storeLimit'
>;

export async function apiFixture(options: Options = {}, config: Partial<RegistryConfig> = {}): Promise<ApiFixture> {
  const fixture = emptyFixture(options, config, 2);
  fixture.replica.apply(await (firstWrites ??= namespacesWritten()));
  return fixture;
}

/**
 * The cached transactions that create the default namespaces. Thousands of tests start with them, so each process
 * computes them once.
 */
let firstWrites: Promise<Transaction[]> | undefined;

async function namespacesWritten(): Promise<Transaction[]> {
  const { replica, admin, run } = emptyFixture({}, {}, 1);
  const written: Transaction[] = [];
  const propose = replica.proposer.propose.bind(replica.proposer);
  replica.proposer.propose = async (transactions, options) => {
    written.push(...transactions);
    return await propose(transactions, options);
  };
  await run(createMissingObjects(admin, defaultNamespaceObjects()));
  return written;
}

/** Builds a fixture without any objects. A different seed gives different uids. */
function emptyFixture(options: Options, config: Partial<RegistryConfig>, seed: number): ApiFixture {
  const world = createSimWorld();
  const clock = world.clock();
  const log = createSimLog(clock, ({ message, fields }) => {
    // The product continues after an impossible transition, but a test must fail.
    if (message === IMPOSSIBLE_TRANSITION) void Promise.reject(new Error(`${message}: ${JSON.stringify(fields)}`));
  });
  const replica = memoryReplica();
  const random = createSimRandom(createPrng(seed));
  const { proposer, reader } = replica;
  const registry = createRegistry({
    ...options,
    clock,
    random,
    log,
    proposer,
    reader,
    config: { serviceCidr: '10.96.0.0/16', ...config },
  });
  const admin = registry.clientFor(ADMIN);
  const run = async <T>(promise: Promise<T>): Promise<T> => await settle(world, promise);
  return { world, clock, replica, registry, admin, log, run };
}
