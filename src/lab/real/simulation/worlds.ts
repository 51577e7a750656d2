/**
 * The list of "worlds", the simulated systems under test that `kontiki sim --search` can explore. A new world needs an
 * entry in `SIM_SEARCH_WORLDS`.
 */
import { versionInfo } from '#src/node/version.ts';
import { readManifests } from '#src/host/manifests.ts';
import { startLineProcess } from '#src/drivers/experiment/line-process.ts';
import { endComparerOf } from '#src/lab/exhaustive/reconciler.ts';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { hostSafeguardsWithout } from '#actors/safeguards.ts';
import { RAFT_MUTATIONS } from '#src/consensus/raft/raft.ts';
import { REPLICA_PLANTED_BUGS } from '#src/consensus/replica/replica.ts';
import { loadFreshModule, loadRaftRules } from '#src/host/rules-module.ts';
import { createRestoresSimWorld, RESTORES_SIM_CASE_SCHEMA } from '#src/search/worlds/backups/restores/world.ts';
import { BACKUPS_SIM_CASE_SCHEMA, createBackupsSimWorld } from '#src/search/worlds/backups/world.ts';
import type { ConsensusCoreChoice } from '#src/sim/cores/core.ts';
import { PLANTED_ACTOR_BUGS } from '#src/search/model-checker/planted-bugs.ts';
import { ACTORS_SIM_CASE_SCHEMA } from '#src/search/model-checker/saved-case.ts';
import type { ActorStory } from '#src/search/model-checker/story.ts';
import { type ActorsSimWorld, createActorsSimWorld } from '#src/search/model-checker/world.ts';
import type { SimCaseFileSchema } from '#src/search/case-fields.ts';
import {
  FEDERATION_SIM_CASE_SCHEMA,
  RAFT_CORE_SIM_CASE_SCHEMA,
  REPLICAS_SIM_CASE_SCHEMA,
  VOLUME_SIM_CASE_SCHEMA,
} from '#src/search/cases.ts';
import type { RaftCodeUnderTest } from '#src/search/worlds/core/blueprints.ts';
import { createRaftCoreSimWorld } from '#src/search/worlds/core/world.ts';
import { PLANTED_FEDERATION_BUG_NAMES } from '#src/search/worlds/federation/planted-bugs.ts';
import { createFederationSimWorld } from '#src/search/worlds/federation/world.ts';
import { HOST_SIM_CASE_SCHEMA } from '#src/search/worlds/host/setups.ts';
import { createHostSimWorld, PLANTED_HOST_BUGS } from '#src/search/worlds/host/world.ts';
import { createWalSimWorld, WAL_SIM_CASE_SCHEMA } from '#src/search/worlds/log/world.ts';
import { createReplicaSimWorld } from '#src/search/worlds/replicas.ts';
import { combineSimCaseSchemas, combineSimWorlds } from '#src/search/kinds.ts';
import { createVolumeProcessSimWorld } from '#src/search/worlds/volumes/process/run.ts';
import { VOLUME_PROCESS_SIM_CASE_SCHEMA } from '#src/search/worlds/volumes/process/setup.ts';
import { createSharedVolumeSimWorld, SHARED_VOLUME_SIM_CASE_SCHEMA } from '#src/search/worlds/volumes/shared/search.ts';
import { STORE_SIM_CASE_SCHEMA, storeSimWorld } from '#src/search/worlds/store/world.ts';
import { createVolumeSimWorld } from '#src/search/worlds/volume.ts';
import { createWireSimWorld, WIRE_SIM_CASE_SCHEMA } from '#src/search/worlds/wire/world.ts';
import type { SearchableSimWorld } from '#src/search/world.ts';
import { PLANTED_VISITS_BUG_NAMES } from '#src/search/worlds/visits/planted-bugs.ts';
import { createVisitsSimWorld, VISITS_SIM_CASE_SCHEMA } from '#src/search/worlds/visits/world.ts';
import { VOLUME_PLANTED_BUGS } from '#src/volumes/replication/safeguards.ts';
import { UsageError } from '#src/local/usage-error.ts';
import { readBuiltInStories } from './actor-stories.ts';
import { loadConsensusCore } from './cores.ts';
import { createSimHost, waitForPromisesToSettle } from './event-loop.ts';

/** The code under test, as it is named on the command line and in a saved simulator test case. */
export interface CodeUnderTest {
  /** The name of the bug to plant. */
  mutation?: string | undefined;
  /** The path of a module with user-written rules. */
  rules?: string | undefined;
  core?: ConsensusCoreChoice | undefined;
  /** The folder of an older release. */
  older?: string | undefined;
}

interface Known {
  /** The bugs that can be planted in this simulated world. */
  mutations: readonly string[];
  /** The fields of `CodeUnderTest`, besides `mutation`, that this simulated world supports. */
  takes: readonly (keyof CodeUnderTest)[];
  /** The names of this simulated world's kinds of setup, which `kontiki sim --search` can search separately. */
  kinds?: readonly string[];
  cases: SimCaseFileSchema;
  load(code: CodeUnderTest): Promise<SearchableSimWorld>;
}

const planted = <Name extends string>(all: readonly Name[], { mutation }: CodeUnderTest): Name[] =>
  all.filter((name) => name === mutation);

export const SIM_SEARCH_WORLDS: Readonly<Record<string, Known>> = {
  core: {
    mutations: RAFT_MUTATIONS,
    takes: ['rules', 'older'],
    cases: RAFT_CORE_SIM_CASE_SCHEMA,
    load: async (code) =>
      createRaftCoreSimWorld({
        mutations: planted(RAFT_MUTATIONS, code),
        rules: await loadRaftRules(code.rules),
        OlderRaft: await olderRaft(code.older),
        isOlderCheckedInFull: code.older !== undefined && !hasKnownRaftFaults(code.older),
      }),
  },
  replicas: {
    mutations: REPLICA_PLANTED_BUGS,
    takes: ['rules', 'core'],
    cases: REPLICAS_SIM_CASE_SCHEMA,
    async load(code) {
      const rules = await loadRaftRules(code.rules);
      const core = await loadConsensusCore(code.core, { rules });
      return createReplicaSimWorld({
        createHost: createSimHost,
        mutations: planted(REPLICA_PLANTED_BUGS, code),
        rules,
        core,
      });
    },
  },
  store: { mutations: [], takes: [], cases: STORE_SIM_CASE_SCHEMA, load: () => Promise.resolve(storeSimWorld) },
  log: {
    mutations: [],
    takes: [],
    cases: WAL_SIM_CASE_SCHEMA,
    load: () => Promise.resolve(createWalSimWorld(createSimHost)),
  },
  wire: {
    mutations: [],
    takes: [],
    cases: WIRE_SIM_CASE_SCHEMA,
    load: () => Promise.resolve(createWireSimWorld(createSimHost)),
  },
  volume: {
    mutations: VOLUME_PLANTED_BUGS,
    takes: [],
    kinds: ['replication', 'process', 'shared'],
    cases: combineSimCaseSchemas(VOLUME_SIM_CASE_SCHEMA, {
      process: VOLUME_PROCESS_SIM_CASE_SCHEMA,
      shared: SHARED_VOLUME_SIM_CASE_SCHEMA,
    }),
    load(code) {
      const [mutation] = planted(VOLUME_PLANTED_BUGS, code);
      const kinds = {
        process: { world: createVolumeProcessSimWorld(createSimHost), weight: 0.6 },
        shared: { world: createSharedVolumeSimWorld(createSimHost), weight: 4 },
      };
      // With a planted bug, run only the replication setups, because the other kinds of setup have no planted bugs.
      return Promise.resolve(
        mutation === undefined
          ? combineSimWorlds('replication', createVolumeSimWorld(), kinds)
          : createVolumeSimWorld(mutation),
      );
    },
  },
  backups: {
    mutations: [],
    takes: [],
    kinds: ['places', 'restores'],
    cases: combineSimCaseSchemas(BACKUPS_SIM_CASE_SCHEMA, { restores: RESTORES_SIM_CASE_SCHEMA }),
    load: () =>
      Promise.resolve(
        combineSimWorlds('places', createBackupsSimWorld(createSimHost), {
          restores: { world: createRestoresSimWorld(createSimHost), weight: 1 },
        }),
      ),
  },
  visits: {
    mutations: PLANTED_VISITS_BUG_NAMES,
    takes: [],
    cases: VISITS_SIM_CASE_SCHEMA,
    load: (code) => Promise.resolve(createVisitsSimWorld(createSimHost, planted(PLANTED_VISITS_BUG_NAMES, code)[0])),
  },
  federation: {
    mutations: PLANTED_FEDERATION_BUG_NAMES,
    takes: [],
    cases: FEDERATION_SIM_CASE_SCHEMA,
    load: (code) =>
      Promise.resolve(
        createFederationSimWorld({
          createHost: createSimHost,
          mutation: planted(PLANTED_FEDERATION_BUG_NAMES, code)[0],
        }),
      ),
  },
  actors: {
    mutations: Object.keys(PLANTED_ACTOR_BUGS),
    takes: [],
    cases: ACTORS_SIM_CASE_SCHEMA,
    load: (code) => Promise.resolve(loadActorsSimWorld(code)),
  },
  host: {
    mutations: Object.keys(PLANTED_HOST_BUGS),
    takes: [],
    cases: HOST_SIM_CASE_SCHEMA,
    load(code) {
      const without = planted(Object.keys(PLANTED_HOST_BUGS), code).map((name) => PLANTED_HOST_BUGS[name]!);
      const safeguards = hostSafeguardsWithout(without);
      return Promise.resolve(createHostSimWorld({ settle: waitForPromisesToSettle, safeguards }));
    },
  },
};

async function readDefaultObjects(kinds: readonly string[]) {
  const objects = await readManifests(({ kind = '' }) => Promise.resolve(!kinds.includes(kind)));
  return objects.filter(({ kind = '' }) => kinds.includes(kind));
}

/** Loads the world `actors` with a user's stories, or else with the small ones that come with Kontiki. */
export function loadActorsSimWorld({ mutation = '' }: CodeUnderTest, stories?: readonly ActorStory[]): ActorsSimWorld {
  return createActorsSimWorld({
    settle: waitForPromisesToSettle,
    loadModule: loadFreshModule,
    reconcilers: {
      start: startLineProcess,
      wallMs: Date.now,
      version: versionInfo(),
      endComparerOf,
      readDefaultObjects,
    },
    bug: PLANTED_ACTOR_BUGS[mutation],
    stories: stories ?? readBuiltInStories(),
    samplesStories: stories !== undefined,
  });
}

/** The valid world names: each world, and `WORLD/KIND` for each of its setup kinds. */
export const SIM_WORLD_NAMES = Object.entries(SIM_SEARCH_WORLDS).flatMap(([name, { kinds = [] }]) => [
  name,
  ...kinds.map((kind) => `${name}/${kind}`),
]);

/** Loads a simulated world with the given code under test. `name` must be one of SIM_WORLD_NAMES. */
export async function loadSimWorld(name: string, code: CodeUnderTest): Promise<SearchableSimWorld> {
  const [whole = '', kind] = name.split('/');
  const world = await SIM_SEARCH_WORLDS[whole]!.load(code);
  return kind === undefined ? world : world.kinds![kind]!;
}

/** Returns the names of the simulated worlds that can run this code under test. */
export function simWorldsSupporting(code: CodeUnderTest): string[] {
  const given = (['rules', 'core', 'older'] as const).filter((part) => code[part] !== undefined);
  const fits = ({ mutations, takes }: Known): boolean =>
    (code.mutation === undefined || mutations.includes(code.mutation)) && given.every((part) => takes.includes(part));
  return Object.keys(SIM_SEARCH_WORLDS).filter((name) => fits(SIM_SEARCH_WORLDS[name]!));
}

/** Whether a checkout is of a release before 0.5.0. */
function hasKnownRaftFaults(folder: string): boolean {
  const path = join(folder, 'package.json');
  return existsSync(path) && /"version": "0\.[0-4]\./.test(readFileSync(path, 'utf8'));
}

async function olderRaft(folder: string | undefined): Promise<RaftCodeUnderTest['OlderRaft']> {
  if (folder === undefined) return undefined;
  const path = join(folder, 'src/consensus/raft/raft.ts');
  if (!existsSync(path))
    throw new UsageError(`--older is '${folder}', and there is no ${path}; name a checkout of a release`);
  return ((await import(pathToFileURL(path).href)) as { Raft: RaftCodeUnderTest['OlderRaft'] }).Raft;
}
