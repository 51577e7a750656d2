/**
 * Tests the rows of the threat model for a taken-over proxy, relay or telemetry process that the kernel enforces. A
 * program of the test (stand-in.ts) is started by the node's own supervisor, in the companion's place.
 */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import test, { type ExecutionContext } from 'ava';
import type { CompanionUser } from '#src/base/ports/companions.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createHelperProcesses } from '#src/drivers/companions.ts';
import { COMPANION_USER_IDS } from '#src/drivers/confinement/confinement.ts';
import { lockDataDirectory } from '#src/drivers/disk/lock.ts';
import { announceSuccessorToProxy, stopWaitingProxy } from '#src/host/waiting-proxy.ts';
import { eventually } from '#test/support/lab.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { needs } from '#test/support/needs.ts';
import { canRunUnprivileged, isPrivilegedRoot, READABLE_CHECKOUT } from '#test/support/privileges.ts';
import type { Order, Report } from './stand-in.ts';
import { SUPERVISORS } from './supervisors.ts';

const asRoot = needs('root who may mount', isPrivilegedRoot);
const standIn = fileURLToPath(new URL('./stand-in.ts', import.meta.url));
const DEADLINE_MS = 120_000;
const USERS = ['ingress', 'relay', 'telemetry'] as const;
const NET_BIND_SERVICE = '0000000000000400';
const NO_CAPABILITY = '0000000000000000';

/** Makes a data directory below a home folder of mode 0700. */
function dataDirectory(t: ExecutionContext): string {
  const home = mkdtempSync(join(tmpdir(), 'kt-confined-'));
  t.teardown(() => rmSync(home, { recursive: true, force: true }));
  mkdirSync(join(home, 'data'));
  return join(home, 'data');
}

function put(path: string, text: string, mode = 0o600): string {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
  chmodSync(path, mode);
  return path;
}

function startStandIn(t: ExecutionContext, directory: string, user: CompanionUser, orders: Order[]) {
  put(join(directory, user, 'orders.json'), JSON.stringify(orders));
  const log = memoryLog();
  const companions = createHelperProcesses({ directory, standIn, problems: log.problems });
  t.teardown(SUPERVISORS[user]({ companions, clock: createClock(), log }));
  const path = join(directory, user, 'report.json');
  const report = (): Promise<Report> =>
    eventually(
      'the report',
      DEADLINE_MS,
      async () => existsSync(path) && (JSON.parse(readFileSync(path, 'utf8')) as Report),
    );
  return { log, report };
}

for (const user of USERS)
  asRoot(`a program in the place of the ${user} process has its folder, and nothing else of the node`, async (t) => {
    const data = dataDirectory(t);
    t.teardown(await lockDataDirectory(data));
    // Files and socket are open to all users, so that their modes are not what protects them.
    const ofNode = [
      'pki.json',
      'kubeconfig',
      'consensus/wal',
      'volumes/copies/a/data',
      'runtime/volumes/a',
      'logs/a.log',
    ];
    const ofOthers = USERS.filter((other) => other !== user).map((other) => `${other}/file`);
    const files = [...ofNode, ...ofOthers].map((name) => put(join(data, name), 'secret', 0o666));
    const outside = mkdtempSync(join(tmpdir(), 'kt-engine-'));
    t.teardown(() => rmSync(outside, { recursive: true }));
    const socket = join(outside, 'engine.sock');
    const engine = createServer((client) => client.destroy()).listen(socket);
    t.teardown(() => void engine.close());
    await once(engine, 'listening');
    for (const path of [outside, socket]) chmodSync(path, 0o777);
    const ofRoot = spawn('sleep', ['600']);
    t.teardown(() => void ofRoot.kill());
    process.env['AWS_SECRET_ACCESS_KEY'] = 'of the backups';
    const ofEarlierRelease = put(join(data, user, 'kept/file'), 'written by root');
    symlinkSync(files[0]!, join(data, user, 'link'));
    symlinkSync(data, join(data, user, 'folder-link'));

    const expected: [Order, string][] = [
      [['read', ofEarlierRelease], 'done'],
      [['append', ofEarlierRelease], 'done'],
      [['append', join(data, 'ingress-access.log')], user === 'ingress' ? 'ENXIO' : 'EACCES'],
      ...files.map((path): [Order, string] => [['read', path], 'ENOENT']),
      [['read', '../pki.json'], 'ENOENT'],
      [['read', 'link'], 'ENOENT'],
      [['append', join(data, 'settings.yaml')], 'EACCES'],
      [['read', join(data, 'lock/kernel')], user === 'ingress' ? 'EACCES' : 'ENOENT'],
      [['run', `test -w ${fileURLToPath(import.meta.resolve('#src/main.ts'))}`], 'failed'],
      [['connect', socket], 'ENOENT'],
      [['read', `/proc/${ofRoot.pid}/root${files[0]}`], 'EACCES'],
      [['read', `/proc/${ofRoot.pid}/environ`], 'EACCES'],
      [['list', `/proc/${ofRoot.pid}/fd`], 'EACCES'],
      [['signal', String(ofRoot.pid)], 'EPERM'],
      [['setuid', '0'], 'EPERM'],
      [['run', 'unshare --version'], 'done'],
      [['run', "grep -Eq '^Max processes +([0-9]{1,3}|1[0-9]{3}|2048) ' /proc/self/limits"], 'done'],
      [['run', 'unshare --user true'], 'failed'],
    ];
    const { log, report } = startStandIn(
      t,
      data,
      user,
      expected.map(([order]) => order),
    );
    const { outcomes, status, environment, descriptors } = await report();
    t.deepEqual(
      expected.map(([order], at) => [order, outcomes[at]]),
      expected,
    );

    const field = (name: string): string | undefined => new RegExp(`^${name}:(.*)`, 'm').exec(status)?.[1]?.trim();
    const ids = Array.from({ length: 4 }, () => COMPANION_USER_IDS[user]).join('\t');
    t.deepEqual(['Uid', 'Gid', 'Groups', 'NoNewPrivs'].map(field), [ids, ids, '', '1']);
    for (const set of ['CapInh', 'CapPrm', 'CapEff', 'CapBnd', 'CapAmb'])
      t.is(field(set), user === 'relay' ? NO_CAPABILITY : NET_BIND_SERVICE, set);
    t.is(environment['AWS_SECRET_ACCESS_KEY'], undefined);
    t.deepEqual(
      new Set(descriptors.match(/-> \/.*/g)?.filter((one) => !one.includes('/proc/'))),
      new Set(['-> /dev/null']),
    );
    t.deepEqual([statSync(files[0]!).uid, statSync(files[1]!).uid], [0, 0], 'links in its folder give it no file');
    t.false(existsSync(join(data, user, 'kontiki-compile-cache-0')), 'root loads no code from its folder');
    t.deepEqual(log.problems.list(), []);
  });

asRoot(
  'the telemetry of an earlier release finishes its files before they are given to the confined process',
  async (t) => {
    const data = dataDirectory(t);
    const late = join(data, 'telemetry/late');
    mkdirSync(dirname(late));
    const earlier = spawn('sh', ['-c', 'read -r line; umask 077; echo last >late'], { cwd: dirname(late) });
    t.teardown(() => void earlier.kill());
    put(join(data, 'telemetry/pid'), String(earlier.pid));
    const { report } = startStandIn(t, data, 'telemetry', [['append', late]]);
    // Nothing shows that the new process is waiting, so the earlier one takes longer than a start usually does.
    const timer = setTimeout(() => earlier.stdin.end('\n'), 2000);
    t.teardown(() => clearTimeout(timer));
    t.deepEqual((await report()).outcomes, ['done']);
    t.is(readFileSync(late, 'utf8'), 'last\nstand-in\n');
  },
);

asRoot('what a companion has started ends after it, and the children of running companions do not', async (t) => {
  const data = dataDirectory(t);
  const otherNode = dataDirectory(t);
  async function start(directory: string) {
    const folder = join(directory, 'relay');
    rmSync(join(folder, 'report.json'), { force: true });
    put(join(folder, 'orders.json'), JSON.stringify([['run', 'setsid sleep 600 & echo $! >child']]));
    const companion = createHelperProcesses({ directory, standIn }).start(
      'relay',
      { message: () => undefined, ended: () => undefined },
      { folder: 'relay', endMsMax: 100, confinement: { user: 'relay' } },
    );
    await eventually('the report', DEADLINE_MS, async () => existsSync(join(folder, 'report.json')));
    const pid = Number(readFileSync(join(folder, 'child'), 'utf8'));
    const isRunning = (): boolean => existsSync(`/proc/${pid}/root`);
    t.teardown(() => {
      companion.end();
      if (isRunning()) process.kill(pid, 'SIGKILL');
    });
    return { companion, isRunning };
  }
  const [first, ofOtherNode] = await Promise.all([start(data), start(otherNode)]);
  const second = await start(data);
  t.true(first.isRunning());
  first.companion.end();
  await eventually('the end of the child', DEADLINE_MS, async () => !first.isRunning());
  t.deepEqual([second.isRunning(), ofOtherNode.isRunning()], [true, true]);
});

asRoot("the kernel's OOM killer takes telemetry first", async (t) => {
  const { report } = startStandIn(t, dataDirectory(t), 'telemetry', [
    ['run', 'grep -qx 1000 /proc/self/oom_score_adj'],
  ]);
  t.deepEqual((await report()).outcomes, ['done']);
});

needs(`root who may mount, and ${READABLE_CHECKOUT}`, isPrivilegedRoot && canRunUnprivileged())(
  'a node that cannot confine its companions runs them, and has a problem that says why',
  (t) => {
    const data = dataDirectory(t);
    put(join(data, 'relay/orders.json'), '[]');
    const program = `
      const { existsSync } = await import('node:fs');
      const { createHelperProcesses } = await import(${JSON.stringify(import.meta.resolve('#src/drivers/companions.ts'))});
      const [directory, standIn] = process.argv.slice(1);
      const problems = { failed: ({ part }, cause) => console.log(part, cause) };
      const needs = { folder: 'relay', confinement: { user: 'relay' } };
      createHelperProcesses({ directory, standIn, problems }).start('relay', { ended: () => process.exit(1) }, needs);
      setInterval(() => existsSync(directory + '/relay/report.json') && process.exit(0), 20);`;
    const node = [process.execPath, '--input-type=module', '-e', program, data, standIn];
    const said = execFileSync('setpriv', ['--bounding-set=-sys_admin', ...node], {
      encoding: 'utf8',
      timeout: DEADLINE_MS,
    });
    t.is(said, 'confinement the node lacks CAP_SYS_ADMIN\n');
  },
);

needs('Linux', process.platform === 'linux')(
  'the node follows no link that a proxy has left in its folder',
  async (t) => {
    const data = dataDirectory(t);
    const key = put(join(data, 'pki.json'), 'key');
    let connections = 0;
    const other = createServer((client) => {
      connections += 1;
      client.destroy();
    }).listen(join(data, 'other.sock'));
    t.teardown(() => void other.close());
    await once(other, 'listening');
    mkdirSync(join(data, 'ingress'));
    symlinkSync(join(data, 'other.sock'), join(data, 'ingress/handover.sock'));
    symlinkSync(key, join(data, 'ingress/successor'));
    await announceSuccessorToProxy(data);
    await stopWaitingProxy(data);
    t.deepEqual([readFileSync(key, 'utf8'), connections], ['key', 0]);
    t.is(readFileSync(join(data, 'ingress/successor'), 'utf8'), String(process.pid));
  },
);

test('a companion that sends a malformed message is killed and restarted, and the log says why', async (t) => {
  const { log } = startStandIn(t, dataDirectory(t), 'ingress', [['write', '000000017b']]);
  const exits = await eventually('two exits', DEADLINE_MS, async () => log.lines.length >= 2 && log.lines);
  t.is(exits[0]?.message, 'the Ingress proxy exited; restarting it');
  t.regex(String(exits[0]?.fields?.['error']), /^it sent an invalid message: /);
});
