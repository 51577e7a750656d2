/** The fields of an application's file that the real testbeds read, played with real shells around a cluster that is a fake. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { mock } from 'node:test';
import type { ExecutionContext } from 'ava';
import { shellOnMachine } from '#src/lab/real/application/client-shell.ts';
import { loadApplicationExperiment, playApplicationFile } from '#src/cli/lab/application/command.ts';
import { BlockFile } from '#src/lab/real/application/crash-states/block-file.ts';
import { ClusterCrashTestbed } from '#src/lab/real/application/crash-states/testbed.ts';
import { APPLICATION_RUN_FLAGS } from '#src/cli/lab/application/flags.ts';
import { type ApplicationSetup, withApplicationTestbed } from '#src/lab/real/application/testbed.ts';
import { LabApiConnection, type LabApiRequest } from '#src/lab/real/api-connection.ts';
import type { LaunchedCluster } from '#src/local/launch.cjs';
import { readFlags } from '#src/cli/usage.ts';

type File = Record<string, unknown>;

const PRINTS = { client: { write: 'echo "wrote $N $MODE in $SHELL_IN."', read: ':' } };

/** `given` replaces fields of the control and of the trial, and `shows` is what only the trial must lead to. */
export const TESTBED_ROWS: Record<string, { trial: File; given?: File; shows: RegExp }> = {
  question: { trial: { question: 'Why?' }, shows: /class="question">Why\?/ },
  'application.apply': {
    trial: { application: { apply: 'map.yaml' } },
    shows: /^launch .*"apply":\[\{"kind":"ConfigMap"/m,
  },
  'application.install': { trial: { application: { install: 'echo installed >> log' } }, shows: /^installed$/m },
  'application.patch': {
    trial: { application: { install: ':', patch: 'fix.yaml' } },
    shows: /^PATCH \S+\/configmaps\/fix\?/m,
  },
  'application.nodes': { trial: { application: { install: ':', nodes: 3 } }, shows: /^launch \{"nodes":3/m },
  'client.image': {
    given: PRINTS,
    trial: { client: { ...PRINTS.client, image: 'mine:1' } },
    shows: /^POST \S+\/pods .*"image":"mine:1"[^]*^write: wrote 7 {2}in \S+\/kontiki-client /m,
  },
  'client.write': { trial: PRINTS, shows: /^write: wrote 7/m },
  'client.read': { trial: { client: { write: ': $N', read: 'echo 1 2' } }, shows: /^read: 1 2$/m },
  'crashStates.container': {
    given: PRINTS,
    trial: { crashStates: { target: 'app=db', container: 'main' } },
    shows: /^write: wrote 7 {2}in \S+\/db-0 main\./m,
  },
  values: {
    given: { ...PRINTS, application: { apply: 'map.yaml', install: 'echo "install $MODE" >> log' } },
    trial: { values: { MODE: 'lazy' } },
    shows: /"mode":"lazy"[^]*^write: wrote 7 lazy[^]*^install lazy$/m,
  },
  'variants.values': {
    given: { ...PRINTS, values: { MODE: 'safe' }, application: { apply: 'map.yaml' } },
    trial: { variants: [{ name: 'a', values: { MODE: 'lazy' } }] },
    shows: /"mode":"lazy"[^]*^write: wrote 7 lazy/m,
  },
};

/** One answer serves as a healthy instrument, an empty list, a ready Pod and the target of crash states. */
const ANSWER = {
  nodes: [],
  items: [],
  resources: [{ name: 'configmaps', kind: 'ConfigMap', namespaced: true }],
  pods: ['default/db-0'],
  spec: { containers: [{ name: 'main' }] },
  status: { phase: 'Running', conditions: [{ type: 'Ready', status: 'True' }] },
};

class FakeApi extends LabApiConnection {
  readonly #seen: string[];

  constructor(seen: string[]) {
    super(0, { authorityPem: '' });
    this.#seen = seen;
  }

  override open({ method, path, body }: LabApiRequest): Promise<IncomingMessage> {
    this.#seen.push(`${method} ${path} ${String(body)}`);
    const answer = Readable.from([Buffer.from(JSON.stringify(ANSWER))]);
    return Promise.resolve(Object.assign(answer, { statusCode: 200 }) as IncomingMessage);
  }
}

/** Returns what the cluster was asked, what one write and one read have printed, the file `log`, and the report. */
export async function playOnFakeCluster(t: ExecutionContext, file: File): Promise<string> {
  const directory = mkdtempSync(join(tmpdir(), 'kt-testbed-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const at = (name: string): string => join(directory, name);
  writeFileSync(at('map.yaml'), 'kind: ConfigMap\ndata: { mode: "${MODE}" }');
  writeFileSync(at('fix.yaml'), '{ apiVersion: v1, kind: ConfigMap, metadata: { name: fix } }');
  writeFileSync(at('log'), '');
  writeFileSync(at('e.yaml'), JSON.stringify(file));
  const experiment = loadApplicationExperiment(at('e.yaml'));
  const seen: string[] = [];
  const env = { PATH: process.env['PATH'] ?? '' };
  const launch: ApplicationSetup['launch'] = (options) => {
    seen.push(`launch ${JSON.stringify(options)}`);
    const cluster: Partial<LaunchedCluster> = { env, hasExited: () => false, stop: () => Promise.resolve() };
    return Promise.resolve({
      cluster: cluster as LaunchedCluster,
      api: new FakeApi(seen),
      shellIn: (pod, container = '') =>
        shellOnMachine({ cwd: directory, env: { ...env, SHELL_IN: `${pod} ${container}` } }),
    });
  };
  const { signal } = new AbortController();
  seen.push(...(await writeAndRead({ experiment, variant: experiment.variants[0]!, directory, signal, launch })));
  // The report is also written if no cluster starts.
  const flags = readFlags(['--quiet', '--html', at('report'), '--findings', directory], APPLICATION_RUN_FLAGS);
  const refuse = () => Promise.reject(new Error('no cluster'));
  const { mock: log } = mock.method(console, 'log', () => undefined);
  await playApplicationFile(experiment, { path: at('e.yaml'), flags, signal, launch: refuse }).finally(() =>
    log.restore(),
  );
  const question = /<p class="question">.*/.exec(readFileSync(at('report'), 'utf8'))?.[0];
  return [...seen, readFileSync(at('log'), 'utf8'), question].join('\n');
}

function writeAndRead(setup: ApplicationSetup): Promise<string[]> {
  const { experiment, variant, signal } = setup;
  const { crashStates } = experiment;
  return withApplicationTestbed(setup, async (application, parts) => {
    const store = new BlockFile();
    const own = { ...parts, application, store, signal, values: variant.values };
    const ofStates = crashStates && new ClusterCrashTestbed({ ...own, experiment: { ...experiment, crashStates } });
    try {
      await ofStates?.open();
      const testbed = ofStates ?? application;
      const written = await testbed.run('write', { n: 7, timeoutMs: 60_000 });
      return [`write: ${written.stdout}`, `read: ${(await testbed.run('read', { timeoutMs: 60_000 })).stdout}`];
    } finally {
      ofStates?.close();
      store.close();
    }
  });
}
