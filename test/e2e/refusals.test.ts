/**
 * Tests of bad input. The message names the field or setting, the value and the remedy. Nothing is left half created,
 * and no node is harmed.
 */
import { existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { createServer, type Server } from 'node:net';
import { dirname, join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { isKontikiError } from '#src/base/errors.ts';
import { readNodeStartOptions } from '#src/cli/commands/node/node-start.ts';
import { background, createLab, eventually, MAIN, type Lab } from '#test/support/lab.ts';
import { has } from '#test/support/needs.ts';
import { onPath } from '#test/support/on-path.ts';
import { createQuickLab } from '#test/support/quick-commands.ts';

const NO_STACK = /^\s+at /m;

async function refused(t: ExecutionContext, lab: Lab, args: string[], code: number, message: RegExp): Promise<void> {
  const output = await lab.kontiki(...args);
  t.is(output.code, code, `${args.join(' ')}: ${output.stdout}${output.stderr}`);
  t.regex(output.stderr, message);
  t.notRegex(output.stderr, NO_STACK);
}

function listenOn(port: number): Promise<Server> {
  return new Promise((resolve, reject) => {
    const server = createServer();
    server.once('error', reject);
    server.listen(port, '127.0.0.1', () => resolve(server));
  });
}

test.serial('the CLI rejects invalid commands and flags with a clear message, and leaves nothing behind', async (t) => {
  t.timeout(900_000);
  const lab = await createQuickLab({ runtime: 'process', hostNetwork: true });
  try {
    await refused(t, lab, ['up', '--colour'], 2, /Unknown option '--colour'/);
    await refused(t, lab, ['up', '--nodes', '0'], 2, /--nodes is '0'; it must be a whole number from 1 to 9/);
    await refused(
      t,
      lab,
      ['up', '--runtime', 'podman'],
      2,
      /--runtime is 'podman'; it must be one of auto, docker, containerd, process/,
    );
    const file = join(dirname(lab.data), 'mine.yaml');
    for (const [text, message] of [
      ['node: 1', /mine.yaml: 'node' is not a setting; the settings are nodes, port, runtime, times, telemetry/],
      ['nodes: 0', /mine.yaml: nodes is '0'; it must be a whole number from 1 to 9/],
      ['telemetry: yes', /mine.yaml: setting 'telemetry' is "yes"; it must be false, or a mapping with maxSizeMb/],
      ['- nodes', /mine.yaml: it must be a mapping/],
    ] as const) {
      writeFileSync(file, text);
      await refused(t, lab, ['up', '--config', file], 2, message);
    }
    await refused(
      t,
      lab,
      ['status'],
      1,
      /there is no cluster in .*; start one with npm start, or name its directory with --data/,
    );
    await refused(t, lab, ['start', 'n9'], 1, /there is no cluster in/);

    const taken = await listenOn(lab.port + 2);
    await refused(
      t,
      lab,
      ['up', '--detach', '--port', String(lab.port)],
      1,
      new RegExp(
        `port ${lab.port + 2} \\(API of n2\\) is in use by another process; stop it, or use --port \\d+, where all are free`,
      ),
    );
    await new Promise((resolve) => taken.close(resolve));

    mkdirSync(join(lab.data, 'photos'), { recursive: true });
    await refused(t, lab, ['up', '--detach'], 2, /is not empty and holds no cluster \(found photos\)/);
    await refused(t, lab, ['up', '--detach', '--fresh'], 2, /--fresh would remove .*, which holds no cluster/);
    t.deepEqual(
      readdirSync(lab.data).filter((name) => !name.startsWith('.')),
      ['photos'],
    );
  } finally {
    await lab.close();
  }
});

test.serial(
  'a node that is waiting to join reports that, hides its token from the process list, and exits on SIGTERM',
  async (t) => {
    t.timeout(900_000);
    const lab = await createLab({ runtime: 'process', hostNetwork: true });
    try {
      const joining = [
        '--join-server',
        `https://127.0.0.1:${lab.port}`,
        '--join-token',
        `kontiki1.${'0'.repeat(64)}.a`,
      ];
      await refused(t, lab, ['server', '--name', 'b', ...joining.slice(0, 2)], 2, /--join-token is missing/);
      await refused(t, lab, ['server', '--name', 'b', ...joining.slice(2)], 2, /--join-server is missing/);
      const tokenFile = ['--join-token-file', join(lab.data, 'no-token')];
      await refused(
        t,
        lab,
        ['server', '--name', 'b', ...joining.slice(0, 2), ...tokenFile],
        2,
        /setting 'join\.tokenFile' is ".*no-token"; it cannot be read: ENOENT.*'npm run -s kontiki -- join-token' prints a token for it/,
      );
      t.false(existsSync(lab.data), 'nobody began a cluster');
      const ports = ['--port', String(lab.port + 1)];
      const node = background(
        lab,
        process.execPath,
        MAIN,
        'server',
        '--data',
        lab.data,
        '--name',
        'b',
        ...ports,
        ...joining,
      );
      await eventually('it waits', 20_000, async () => node.output().includes('cannot join yet; retrying'));
      if (has(t, 'ps', onPath('ps') !== undefined)) {
        const processes = (await lab.exec('ps', '-eo', 'args')).stdout;
        t.true(processes.includes('--join-token hidden'), 'everybody can see this');
        t.false(processes.includes(joining[3] ?? ''), 'and not the token');
      }
      t.is(await node.end('SIGTERM'), 0, node.output());
    } finally {
      await lab.close();
    }
  },
);

test.serial('a node rejects invalid settings with an error that names the setting', async (t) => {
  t.timeout(900_000);
  const lab = await createLab({ runtime: 'process', hostNetwork: true });
  try {
    mkdirSync(lab.data, { recursive: true });
    const file = join(lab.data, 'node.yaml');
    const base = { name: 'n1', api: { port: lab.port }, peer: { port: lab.port + 1 } };
    const cases: [object, RegExp][] = [
      [{ ...base, colour: 'red' }, /setting 'colour' is not known; known are name, /],
      [{ ...base, name: 'Node_1' }, /setting 'name' is "Node_1"; it must be a DNS-1123 label/],
      [{ ...base, api: { port: 'high' } }, /setting 'api\.port' is "high"; it must be a whole number from 1 to 65535/],
      [
        { ...base, times: { electionMinMs: 60, heartbeatMs: 50 } },
        /setting 'times\.electionMinMs' is 60; it must be at least three heartbeats/,
      ],
      [
        { ...base, ranges: { pods: '10.0.0.0/33' } },
        /setting 'ranges\.pods' is "10\.0\.0\.0\/33"; it must be an IPv4 range/,
      ],
    ];
    const given = ['--config', file, '--data', lab.data];
    for (const [settings, message] of cases) {
      writeFileSync(file, JSON.stringify(settings));
      // Call the function that `kontiki server` runs before it starts anything. A process for each invalid setting
      // would load a whole server each time.
      const error = await t.throwsAsync(readNodeStartOptions(given), { message });
      t.true(isKontikiError(error, 'CONFIG_INVALID'));
    }
    // These two errors are only detected by the starting node itself.
    writeFileSync(file, JSON.stringify({ ...base, ranges: { pods: '10.0.0.0/12', services: '10.8.0.0/16' } }));
    const overlap = /'ranges\.pods' \(10\.0\.0\.0\/12\) and 'ranges\.services' \(10\.8\.0\.0\/16\) overlap/;
    await refused(t, lab, ['server', '--config', file], 2, overlap);
    writeFileSync(file, JSON.stringify({ ...base, join: { server: 'https://127.0.0.1:1', token: 'secret' } }));
    await refused(t, lab, ['server', '--config', file], 1, /join\.token is not of the form kontiki1\.<hash>\.<secret>/);
  } finally {
    await lab.close();
  }
});
