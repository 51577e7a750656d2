/**
 * The modules of earlier releases that are no longer at their path. Every file of the npm package can be imported, so
 * package.mjs fills the former paths in dist/. test/docs/former-modules.integration.test.ts finds a module that is missing here.
 */
import { readdirSync } from 'node:fs';

/** The modules that were in src/backups up to 0.6.0, by the folder that has them now under the same name. */
const BACKUP_FOLDERS = {
  format: [
    'backup',
    'backup-key',
    'backup-names',
    'catalog',
    'checked-json',
    'damage',
    'encrypted-values',
    'extents',
    'holds',
    'images',
    'manifest',
    'read-store',
    'sealed-files',
    'stored-image-list',
    'tar-chunks',
    'volumes',
    'ranges/index-files',
  ],
  places: [
    'place',
    'target',
    'locate',
    'directory-target',
    'own-names',
    's3-client',
    's3-retention',
    's3-signature',
    's3-target',
  ],
  write: [
    'writer',
    'write-and-prune',
    'backup-content',
    'backup-outcome',
    'place-turns',
    'snapshot-owners',
    'upload-queue',
    'uploads/upload-turns',
    'volume-upload',
    'volume-packer',
    'ranges/checkpoints',
    'ranges/comparison',
    'ranges/pack-writer',
    'ranges/range-table',
  ],
  prune: ['prune', 'collect', 'references', 'retention'],
  check: ['read-back', 'needed-files', 'missing-roots', 'rehearsals', 'rehearsal-copy'],
  restore: [
    'restore',
    'restore-claims',
    'restore-executor',
    'restore-images',
    'restore-lease',
    'restore-one-claim',
    'restore-plan',
    'restore-requests',
    'restore-source',
    'restore-steps',
    'restores',
    'planned-restores',
    'choose-backup',
    'namespace',
    'namespace-backup',
    'patience',
    'paused',
    'readiness',
    'saved-states',
    'set-aside',
    'volume-reader',
    'lost-blocks',
    'ext4-files',
    'ranges/filled-regions',
    'cluster-restore',
    'cluster-restore-plan',
    'cluster-restore-record',
  ],
};

/** The folders and files that have moved since 0.7.0: the present path, and the former one. The first that fits counts. */
const MOVES: readonly (readonly [present: string, former: string])[] = [
  ['src/sim/fault-kinds.ts', 'src/lab/faults.ts'],
  ['src/sim/victims.ts', 'src/lab/victims.ts'],
  ['src/sim/work-costs.ts', 'src/lab/work-costs.ts'],
  ['src/sim/deterministic-code.ts', 'src/lab/sim/lab/deterministic-code.ts'],
  ['src/sim/sim.ts', 'src/lab/sim/run.ts'],
  ['src/sim/', 'src/lab/sim/'],
  ['src/search/actors/guarantees.ts', 'src/lab/sim/search/actors/invariants.ts'],
  ['src/search/volumes/', 'src/lab/sim/volumes/'],
  ['src/search/backups/', 'src/lab/sim/backups/'],
  ['src/search/visits/', 'src/lab/sim/visits/'],
  ['src/search/', 'src/lab/sim/search/'],
  ['src/lab/exhaustive/trace.ts', 'src/lab/sim/search/actors/trace.ts'],
  ...['manifests', 'discovery', 'pretended-nodes', 'observed'].map(
    (name) => [`src/lab/story/${name}.ts`, `src/lab/controllers/${name}.ts`] as const,
  ),
  ['src/lab/measurement/', 'src/lab/'],
  ['src/lab/simulated/course-programs.ts', 'src/cli/lab/programs.ts'],
  ['src/lab/simulated/seed-options.ts', 'src/cli/sim/options.ts'],
  ['src/lab/simulated/seed-totals.ts', 'src/cli/sim/totals.ts'],
  ['src/lab/simulated/mutants.ts', 'src/cli/sim/mutants.ts'],
  ['src/lab/exhaustive/safeguards.ts', 'src/cli/sim/exhaustive.ts'],
  ['src/lab/application/silent-failures.ts', 'src/cli/lab/application/silent-failures.ts'],
  ['src/lab/controllers/first-states.ts', 'src/cli/lab/real-controller/first-states.ts'],
  ['src/lab/simulated/safety.ts', 'src/cli/lab/safety.ts'],
  ['src/lab/simulated/', 'src/lab/sim/lab/'],
  ['src/lab/controllers/simulated/', 'src/lab/sim/controllers/'],
  ['src/node/network/firewall-probe.ts', 'src/node/health/firewall-probe.ts'],
  ['src/health/', 'src/node/health/'],
];

/** The modules that have changed their folder since 0.8.0. */
const CHANGED_FOLDERS: readonly (readonly [former: string, present: string, names: string])[] = [
  ['src/dashboard', 'src/health/answers', 'issue-texts site-verdicts'],
  ['src/dashboard', 'src/server/apiserver', 'listing'],
  [
    'src/cli/lab/application',
    'src/lab/real/application',
    'client-shell cluster-notes instrument one-run saved-claims testbed',
  ],
  [
    'src/cli/lab/application/crash-states',
    'src/lab/real/application/crash-states',
    'block-file kept-state packed-images spare-clusters testbed',
  ],
  [
    'src/cli/lab/real-controller',
    'src/lab/real/controller',
    'all-objects command deployment-pod instances lanes program proxy real-controller reusable-cluster stage-time',
  ],
  ['src/cli/lab/real-controller', 'src/lab/real', 'api-connection'],
  ['src/cli/lab', 'src/lab/real', 'file imported-modules missing-engine exercises'],
  [
    'src/cli/lab',
    'src/lab/real/nodes',
    'history history-connection local local-cluster local-conditions local-leases local-load local-waterfall restart restarts',
  ],
  ['src/cli/lab', 'src/lab/real/simulation', 'player worker workers'],
  [
    'src/cli/sim',
    'src/lab/real/simulation',
    'actor-stories cores event-loop saved-case watchdog watchdog-thread worlds',
  ],
];

/** What has moved since 0.9.0: the present path, and what replaces the match. The tables above name 0.9.0's paths. */
const MOVES_SINCE_0_9: readonly (readonly [present: RegExp, former: string])[] = [
  [/^src\/local\/(?=(self|bundles)\.)/, 'src/cli/'],
  [/^src\/local\/(?=(admin|kubectl|layout|preflight|processes|view)\.)/, 'src/cli/local/'],
  [/^src\/local\/(?=(default-data|unit|installed-units)\.)/, 'src/cli/machine/'],
  [/^src\/local\/(?=.*\.(cjs|d\.cts)$)/, 'src/cli/run/'],
  [/^src\/search\/model-checker\//, 'src/search/actors/'],
  [/^src\/search\/worlds\//, 'src/search/'],
  [/^(src\/cli\/commands\/)\w+\//, '$1'],
  [/^(src\/server\/registry\/)(auth|extensions|reads|services|writes)\//, '$1'],
  [/^(src\/volumes\/process\/)(checksums|copies|devices|links|mounts|snapshots)\//, '$1'],
  [/^src\/base\/errors\./, 'src/base/fault.'],
  [/^src\/base\/http-errors\./, 'src/base/http-faults.'],
];

function pathInRelease09(path: string): string {
  const move = MOVES_SINCE_0_9.find(([present]) => present.test(path));
  return move === undefined ? path : path.replace(...move);
}

/** The present path of each file of src, by its path in 0.9.0. */
const presentPaths = new Map(
  readdirSync(new URL('../src', import.meta.url), { recursive: true, encoding: 'utf8' })
    .filter((name) => /\.(ts|cjs|cts)$/.test(name))
    .map((name) => [pathInRelease09(`src/${name}`), `src/${name}`]),
);

const movedModules = [...presentPaths].flatMap(([path, present]): [string, string[]][] => {
  if (!path.endsWith('.ts')) return [];
  const move = MOVES.find(([prefix]) => path.startsWith(prefix));
  const formerPaths = [...(path === present ? [] : [path]), ...(move === undefined ? [] : [path.replace(...move)])];
  return formerPaths.map((former) => [former, [path]]);
});

/** CommonJS modules and their types. The former path gets a copy. */
export const COPIED_FILES: Readonly<Record<string, string>> = Object.fromEntries(
  [...presentPaths].filter(([path, present]) => path !== present && !path.endsWith('.ts')),
);

const renamedModules: Readonly<Record<string, readonly string[]>> = {
  ...Object.fromEntries(movedModules),
  ...Object.fromEntries(
    CHANGED_FOLDERS.flatMap(([former, present, names]) =>
      names.split(' ').map((name) => [`${former}/${name}.ts`, [`${present}/${name}.ts`]]),
    ),
  ),
  'src/api/validation/ephemeral.ts': ['src/api/validation/fields/pod-updates.ts'],
  'src/api/validation/pod.ts': ['src/api/validation/fields/pod-updates.ts'],
  'src/api/validation/resize.ts': ['src/api/validation/fields/pod-resize.ts'],
  ...Object.fromEntries(
    Object.entries(BACKUP_FOLDERS).flatMap(([folder, names]) =>
      names.map((name) => [`src/backups/${name}.ts`, [`src/backups/${folder}/${name.split('/').at(-1)}.ts`]]),
    ),
  ),
  'src/backups/ranges/content.ts': ['src/backups/format/volume-content.ts'],
  'src/backups/s3/xml.ts': ['src/backups/places/s3-xml.ts'],
  'src/cli/local/remove-pods.ts': ['src/drivers/engines/remove-pods.ts'],
  'src/drivers/engines/demo-name.ts': ['src/base/demo-image.ts'],
  'src/cli/joined.ts': ['src/cli/bundles.ts'],
  'src/drivers/docker/single-container-pods.ts': ['src/drivers/docker/sandboxless-pods.ts'],
  'src/drivers/docker/single-container-specs.ts': ['src/drivers/docker/sandboxless-specs.ts'],
  'src/drivers/docker/single-containers.ts': ['src/drivers/docker/sandboxless-containers.ts'],
  'src/cli/commands/status-tunnels.ts': ['src/cli/commands/status-network.ts'],
  'src/kubelet/figures.ts': ['src/kubelet/metric-values.ts'],
  'src/lab/chance.ts': ['src/lab/measurement/chance.ts', 'src/lab/measurement/requests.ts'],
  'src/sim/run.ts': ['src/sim/sim.ts'],
  'src/lab/read.ts': ['src/lab/measurement/read.ts', 'src/lab/measurement/read-world.ts'],
  'src/lab/sim/lab/rollouts.ts': ['src/lab/story/pods-story.ts'],
  'src/node/settings/setting-values.ts': ['src/node/settings/setting-row.ts'],
  'src/server/apiserver/carried.ts': ['src/server/apiserver/agent-requests.ts'],
  'src/volumes/process/regions.ts': ['src/volumes/process/file-io.ts'],
  'src/volumes/replication/marks-and-resync.ts': ['src/volumes/replication/marks.ts'],
};

/** The former path passes on the exports of these modules, which have what is left of its code. */
export const RENAMED_MODULES: Readonly<Record<string, readonly string[]>> = Object.fromEntries(
  Object.entries(renamedModules).map(([former, modules]) => [
    former,
    modules.map((path) => presentPaths.get(path) ?? path),
  ]),
);

/** A new module has taken the former path. In the package it also passes on the exports of these. */
export const REUSED_PATHS: Readonly<Record<string, readonly string[]>> = {
  'src/lab/lab.ts': ['campaign', 'read', 'report'].map((name) => `src/lab/measurement/${name}.ts`),
};

/** Only our tests use these. The former path gets a copy, so they must not import other helpers of the tests. */
export const MODULES_MOVED_TO_TESTS: Readonly<Record<string, string>> = {
  'actors/deployment/plan.ts': 'test/actors/machines/deployment-plan.ts',
  'actors/job/plan.ts': 'test/actors/machines/job-plan.ts',
  'src/api/effects/page.ts': 'test/support/fields-page.ts',
  'src/lab/sim/federation/clusters.ts': 'test/sim/federation/clusters.ts',
  'src/lab/sim/federation/run.ts': 'test/sim/federation/run.ts',
};

/** Internal modules whose code is gone. Their paths do not resolve. */
export const DELETED_MODULES: readonly string[] = [
  'src/lab/controllers/junit.ts',
  'src/lab/measurement/distortions.ts',
  'src/lab/simulated/deployment.ts',
  'src/drivers/kill-pods.ts',
  'src/volumes/process/orphaned-pods.ts',
  'src/drivers/volume-write-thread.ts',
  'actors/container/stepper.ts',
  'actors/node/stateless-pods.ts',
  'actors/unstarted-scope.ts',
  'src/api/facts/scheduling-v1alpha3.ts',
  'src/api/validation/access.ts',
  'src/api/validation/admission.ts',
  'src/api/validation/apps.ts',
  'src/api/validation/autoscaling.ts',
  'src/api/validation/batch.ts',
  'src/api/validation/container.ts',
  'src/api/validation/core.ts',
  'src/api/validation/devices.ts',
  'src/api/validation/downward.ts',
  'src/api/validation/fields/changes.ts',
  'src/api/validation/fields/policy.ts',
  'src/api/validation/flowcontrol.ts',
  'src/api/validation/networking.ts',
  'src/api/validation/policy.ts',
  'src/api/validation/rules.ts',
  'src/api/validation/service.ts',
  'src/api/validation/storage.ts',
  'src/api/validation/volume-sources.ts',
  'src/api/validation/workloads.ts',
  'src/cli/examples.ts',
  'src/dashboard/object-problems.ts',
  'src/lab/application/reported-result.ts',
  'src/lab/sim/volumes/histories.ts',
  'src/lab/sim/volumes/operated.ts',
  'src/lab/sim/volumes/operator.ts',
  'src/lab/sim/volumes/workload.ts',
  'src/network/ingress/annotation-rules.ts',
  'src/node/leader/lost-machines.ts',
  'src/node/storage/machine-watch.ts',
  'src/node/settings/image-settings.ts',
  'src/node/settings/pod-security-settings.ts',
  'src/node/settings/store-settings.ts',
  'src/telemetry/md5.ts',
  'src/volumes/process/block-sums.ts',
  'src/volumes/replication/differences.ts',
  'src/cli/example-calls.ts',
];
