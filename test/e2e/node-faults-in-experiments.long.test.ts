/** An experiment's clients and its judge live through faults that take nodes away, for a user without root. */
import { writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { missingHere } from '#src/volumes/process/devices/device.ts';
import { ENGINE, hasEngine } from '#test/support/engine.ts';
import { canMakeFullLab, createLab, FULL_LAB, PROJECT } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { canRunUnprivileged, READABLE_CHECKOUT } from '#test/support/privileges.ts';

const FAULTS = [
  '{ cpu-pressure: app=redis, for: 2s }',
  '{ lose: app=redis, for: 40s }',
  '{ kill: leader, for: 3s }',
  '{ isolate: leader, for: 5s, meanwhile: { pause: same, for: 1s } }',
  '{ drain: statefulset/redis, for: 1s }',
  '{ delete: app=redis, pods: 50%, grace: 0s }',
  '{ rollout: statefulset/redis }',
  '{ command: kubectl scale sts/redis --replicas=0, undo: kubectl scale sts/redis --replicas=1, for: 3s }',
];
const EXPERIMENT = `
application: { apply: ${join(PROJECT, 'cluster-config/experiments/applications/redis/redis.yaml')} }
client:
  image: redis:7
  write: test "$(redis-cli -h redis sadd numbers $N)" = 1
  read: redis-cli -h redis smembers numbers
order: listed
faults: [${FAULTS.join(', ')}]
values: { APPENDFSYNC: always }
`;

needs(
  `${FULL_LAB}, ${ENGINE}, FUSE and loop devices, ${READABLE_CHECKOUT}`,
  canMakeFullLab() && hasEngine() && missingHere() === undefined && canRunUnprivileged(),
)('a Redis that syncs passes faults of its node, of the leader and of its workload', async (t) => {
  t.timeout(20 * 60_000);
  const lab = await createLab({ runtime: 'docker', user: 'nobody' });
  t.teardown(() => lab.close());
  const file = join(dirname(lab.data), 'nodes.yaml');
  writeFileSync(file, EXPERIMENT);
  const { stdout, stderr } = await lab.tool('lab', 'run', file, '--findings', lab.data);
  t.log(stdout, stderr);
  t.regex(stdout, /^✔ nodes: 0 of \d+ acknowledged writes lost/m);
  t.is(stderr.match(/fault \d+: /g)?.length, FAULTS.length);
});
