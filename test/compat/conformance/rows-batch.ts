/**
 * The conformance table's rows for Jobs, CronJobs and StatefulSets, in virtual time. Each test decides how its Pods
 * exit.
 */
import type { Row } from './table.ts';

const row = (name: string, checks: string[], skips: string[] = []): Row => ({ name, checks, skips });
const STATEFUL = '[sig-apps] StatefulSet Basic StatefulSet functionality [StatefulSetBasic]';

export const JOB_ROWS = {
  adopt: row('[sig-apps] Job should adopt matching orphans and release non-matching pods', [
    'a Pod without its owner gets it back; one without its labels loses it',
  ]),
  ignore: row(
    '[sig-apps] Job should allow to use a pod failure policy to ignore failure matching on DisruptionTarget condition',
    ['an evicted Pod is replaced and does not count, with backoffLimit 0'],
  ),
  exitCode: row('[sig-apps] Job should allow to use the pod failure policy on exit code to fail the job early', [
    'one failure of many that are allowed',
  ]),
  status: row('[sig-apps] Job should apply changes to a job status', ['patch and update of /status']),
  indexed: row('[sig-apps] Job should create pods for an Indexed job with completion indexes and specified hostname', [
    'annotation, label, environment and hostname of each',
  ]),
  remove: row('[sig-apps] Job should delete a job', ['its active Pods go with it']),
  perIndex: row('[sig-apps] Job should execute all indexes despite some failing when using backoffLimitPerIndex', [
    'odd ones fail twice; completed and failed indexes',
  ]),
  failIndex: row(
    '[sig-apps] Job should mark indexes as failed when the FailIndex action is matched in podFailurePolicy',
    ['without another attempt'],
  ),
  restarts: row('[sig-apps] Job should run a job to completion when tasks sometimes fail and are locally restarted', [
    'restarts that its kubelet makes do not count as failures',
  ]),
  maxFailed: row(
    '[sig-apps] Job should terminate job execution when the number of failed indexes exceeds maxFailedIndexes',
    ['the rest is ended, and the Job has failed'],
  ),
  successAll: row('[sig-apps] Job with successPolicy should succeeded when all indexes succeeded', ['both conditions']),
  successCount: row(
    '[sig-apps] Job with successPolicy succeededCount rule should succeeded even when some indexes remain pending',
    ['the rest is ended'],
  ),
  successIndexes: row(
    '[sig-apps] Job with successPolicy succeededIndexes rule should succeeded even when some indexes remain pending',
    ['the rest is ended'],
  ),
} satisfies Record<string, Row>;

export const CRON_ROWS = {
  suspended: row('[sig-apps] CronJob should not schedule jobs when suspended', ['none in five minutes']),
  forbid: row('[sig-apps] CronJob should not schedule new jobs when ForbidConcurrent', ['one while it is active']),
  replace: row('[sig-apps] CronJob should replace jobs when ReplaceConcurrent', ['another one, and one only']),
  allow: row('[sig-apps] CronJob should schedule multiple jobs concurrently', ['two and more']),
} satisfies Record<string, Row>;

export const STATEFUL_ROWS = {
  burst: row(`${STATEFUL} Burst scaling should run to completion even with unhealthy pods`, [
    'three at once, and none at last, while none is ready',
  ]),
  ordered: row(`${STATEFUL} Scaling should happen in predictable order and halt if any stateful pod is unhealthy`, [
    'no other Pod comes or goes while one is not ready; up in order, down in the opposite one',
  ]),
  recreate: row(`${STATEFUL} Should recreate evicted statefulset`, ['a Pod that has failed comes back under its name']),
  canary: row(`${STATEFUL} should perform canary updates and phased rolling updates of template modifications`, [
    'by partition; a Pod that is deleted comes back with the template of its side',
  ]),
  rolling: row(`${STATEFUL} should perform rolling updates and roll backs of template modifications`, [
    'currentRevision and updateRevision; an old template is its old revision',
  ]),
  status: row(`${STATEFUL} should validate Statefulset Status endpoints`, [
    'a condition by update and by patch of /status stays',
  ]),
} satisfies Record<string, Row>;

export const BATCH_ROWS: Row[] = [JOB_ROWS, CRON_ROWS, STATEFUL_ROWS].flatMap((rows) => Object.values(rows));
