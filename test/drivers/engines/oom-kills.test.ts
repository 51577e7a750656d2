/** Tests of deriving the reason OOMKilled from the kernel log when the engine has missed the kill. */
import test from 'ava';
import type { RuntimeContainerState } from '#src/base/ports/runtime.ts';
import { createOomKillDetector } from '#src/drivers/engines/oom-kills.ts';

const VICTIM = 'a'.repeat(64);
const OTHER = 'b'.repeat(64);
const recordOf = (group: string, priority = 6): string =>
  `${priority},4016,7149741557,-;oom-kill:constraint=CONSTRAINT_MEMCG,nodemask=(null),cpuset=/,mems_allowed=0,oom_memcg=/docker/${OTHER},task_memcg=${group},task=dd,pid=7,uid=0\n`;
const ended = (id: string, exitCode = 137) =>
  ({ id, state: 'exited', exitCode, reason: 'Error' }) as RuntimeContainerState;

for (const group of [`/docker/${VICTIM}`, `/system.slice/cri-containerd-${VICTIM}.scope`])
  test(`a container that the kernel killed in cgroup ${group.replace(VICTIM, 'ID')} is OOMKilled, also on later queries`, (t) => {
    const unread = [recordOf(group)];
    const withOomKill = createOomKillDetector(() => unread.splice(0));
    const reasons = [ended(OTHER), ended(VICTIM), ended(VICTIM), ended(VICTIM, 1)].map(
      (state) => withOomKill(state).reason,
    );
    t.deepEqual(reasons, ['Error', 'OOMKilled', 'OOMKilled', 'Error']);
  });

test('an OOM record that a user program wrote to the kernel log is ignored', (t) => {
  t.is(createOomKillDetector(() => [recordOf(`/docker/${VICTIM}`, 14)])(ended(VICTIM)).reason, 'Error');
});
