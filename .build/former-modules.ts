/**
 * The modules of earlier releases that are no longer at their path. Every file of the npm package can be imported, so
 * package.mjs fills the former paths in dist/. test/docs/former-modules.integration.test.ts finds a module that is missing here.
 */

/** The former path passes on the exports of these modules, which have what is left of its code. */
export const RENAMED_MODULES: Readonly<Record<string, readonly string[]>> = {
  'src/api/validation/ephemeral.ts': ['src/api/validation/fields/pod-updates.ts'],
  'src/api/validation/pod.ts': ['src/api/validation/fields/pod-updates.ts'],
  'src/api/validation/resize.ts': ['src/api/validation/fields/pod-resize.ts'],
  'src/cli/joined.ts': ['src/cli/bundles.ts'],
  'src/drivers/docker/single-container-pods.ts': ['src/drivers/docker/sandboxless-pods.ts'],
  'src/drivers/docker/single-container-specs.ts': ['src/drivers/docker/sandboxless-specs.ts'],
  'src/drivers/docker/single-containers.ts': ['src/drivers/docker/sandboxless-containers.ts'],
  'src/kubelet/figures.ts': ['src/kubelet/metric-values.ts'],
  'src/lab/lab.ts': ['src/lab/campaign.ts', 'src/lab/read.ts', 'src/lab/report.ts'],
  'src/node/settings/setting-values.ts': ['src/node/settings/setting-row.ts'],
  'src/server/apiserver/carried.ts': ['src/server/apiserver/agent-requests.ts'],
  'src/volumes/process/regions.ts': ['src/volumes/process/file-io.ts'],
  'src/volumes/replication/marks-and-resync.ts': ['src/volumes/replication/marks.ts'],
};

/** Only our tests use these. The former path gets a copy, so they must not import other helpers of the tests. */
export const MODULES_MOVED_TO_TESTS: Readonly<Record<string, string>> = {
  'actors/deployment/plan.ts': 'test/actors/machines/deployment-plan.ts',
  'actors/job/plan.ts': 'test/actors/machines/job-plan.ts',
  'src/api/effects/page.ts': 'test/support/fields-page.ts',
  'src/lab/sim/federation/clusters.ts': 'test/lab/sim/federation/clusters.ts',
  'src/lab/sim/federation/run.ts': 'test/lab/sim/federation/run.ts',
};

/** Internal modules whose code is gone. Their paths do not resolve. */
export const DELETED_MODULES: readonly string[] = [
  'src/drivers/volume-write-thread.ts',
  'actors/container/stepper.ts',
  'actors/unstarted-scope.ts',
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
  'src/lab/sim/volumes/histories.ts',
  'src/lab/sim/volumes/operated.ts',
  'src/lab/sim/volumes/operator.ts',
  'src/lab/sim/volumes/workload.ts',
  'src/network/ingress/annotation-rules.ts',
  'src/node/settings/image-settings.ts',
  'src/node/settings/pod-security-settings.ts',
  'src/node/settings/store-settings.ts',
  'src/telemetry/md5.ts',
  'src/volumes/process/block-sums.ts',
  'src/volumes/replication/differences.ts',
];
