/** Tests how the CLI finds the processes and logs of a local cluster. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { clusterFileLayoutOf } from '#src/local/layout.ts';
import { readNodeLogTail, runningNodePid } from '#src/local/processes.ts';
import { parseUnitFromCgroups, withJournalPriority } from '#src/host/supervisor.ts';

const directory = mkdtempSync(join(tmpdir(), 'kt-processes-'));
const layout = clusterFileLayoutOf(directory);
test.after.always(() => rmSync(directory, { recursive: true }));

test("logTail returns the last lines of a node's log, however long it is", (t) => {
  t.is(readNodeLogTail(layout, 'n1'), '');
  writeFileSync(layout.log('n1'), `${'a line\n'.repeat(20_000)}last but one\nlast\n`);
  t.is(readNodeLogTail(layout, 'n1', 2), 'last but one\nlast');
  t.is(readNodeLogTail(layout, 'n1').split('\n').length, 5);
});

test('runningNodePid treats an empty or stale pid file as no process, and rejects a malformed one', (t) => {
  writeFileSync(layout.pid('n2'), '');
  t.is(runningNodePid(layout, 'n2'), undefined);
  writeFileSync(layout.pid('n2'), '{"pid": 1, "started": "of another process"}');
  t.is(runningNodePid(layout, 'n2'), undefined);
  writeFileSync(layout.pid('n2'), 'n2');
  t.throws(() => runningNodePid(layout, 'n2'), { code: 'CLI_PID_FILE', message: /n2\.pid cannot be read/ });
});

test("parseUnitFromCgroups finds a process's systemd unit from its cgroup", (t) => {
  t.deepEqual(parseUnitFromCgroups('0::/system.slice/kontiki.service\n'), { name: 'kontiki.service', isOfUser: false });
  t.deepEqual(
    parseUnitFromCgroups('4:memory:/a.service\n1:name=systemd:/system.slice/kontiki.service\n0::/\n')?.name,
    'kontiki.service',
  );
  const ofUser = '/user.slice/user-1000.slice/user@1000.service/app.slice';
  t.deepEqual(parseUnitFromCgroups(`0::${ofUser}/kontiki.service\n`), { name: 'kontiki.service', isOfUser: true });
  for (const none of ['', '0::/', `0::${ofUser}/shell.scope`, '0::/user.slice/user-0.slice/session-1.scope'])
    t.is(parseUnitFromCgroups(none), undefined, none);
});

test('withJournalPriority prefixes a log line with the syslog priority of its level', (t) => {
  t.is(withJournalPriority('12:03:44.120 WARN  raft: INFO\n'), '<4>12:03:44.120 WARN  raft: INFO\n');
  t.is(withJournalPriority('12:03:44.120 ERROR a: b\n').slice(0, 3), '<3>');
  t.is(withJournalPriority('something else\n').slice(0, 3), '<6>');
});
