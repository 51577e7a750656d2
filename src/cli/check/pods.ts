/** The Pods of `kontiki check`: creates them, waits for them, and has them ask others. Their program is probe.js. */
import { readFileSync } from 'node:fs';
import type { Pod } from '#src/api/objects/pod.ts';
import { hasEnded } from '#src/api/pod-state.ts';
import { DEMO_IMAGE } from '#src/drivers/engines/demo-name.ts';
import type { Explanation } from '#src/node/health/why/read-objects.ts';
import { reasonOf } from '../local/admin.ts';
import { create, Hopeless, pathOf, until, type Run } from './run.ts';

export const OPEN_PORT = 8080;
/** The NetworkPolicy closes this one. */
export const GUARDED_PORT = 8081;
export const POD_LABEL = 'kontiki/check-pod';

const PROBE = new URL('./probe.js', import.meta.url);

export interface PodWish {
  name: string;
  /** Absent: the scheduler chooses. */
  node?: string | undefined;
  task: 'serve' | 'write' | 'read';
  claim?: string;
}

/** Returns the Pod when it runs, or for a task with a volume when it has succeeded. @throws Error with what it waits for. */
export async function runPod(run: Run, wish: PodWish): Promise<Pod> {
  const path = pathOf(run, 'pods');
  await create(run, path, podOf(run, wish));
  try {
    return await until(run, async () => {
      const pod = (await run.api.list<Pod>(path)).find(({ metadata }) => metadata.name === wish.name);
      const { phase, podIP } = pod?.status ?? {};
      if (pod && (wish.task === 'serve' ? phase === 'Running' && podIP : phase === 'Succeeded')) return pod;
      throw pod && hasEnded(pod) ? new Hopeless('it has ended') : new Error(`it is ${phase ?? 'missing'}`);
    });
  } catch (error) {
    run.signal.throwIfAborted();
    const what = { serve: 'a Pod did not start', write: 'a Pod did not write', read: 'a Pod did not read' }[wish.task];
    const why = await causeOf(run, wish.name).catch(() => reasonOf(error));
    const log = error instanceof Hopeless ? await logOf(run, wish.name).catch(() => '') : '';
    const when = error instanceof Hopeless ? '' : ' within --timeout';
    throw new Error(`${what}${when}: ${why}${log === '' ? '' : `; its log: ${log.trim()}`}`, { cause: error });
  }
}

export const logOf = (run: Run, name: string): Promise<string> =>
  run.api.text('GET', `${pathOf(run, 'pods')}/${name}/log`);

/** The end of the chain of `kontiki why`. */
async function causeOf({ api, namespace }: Run, name: string): Promise<string> {
  const { chain } = await api.get<Explanation>(
    `/cluster/v1/why?${new URLSearchParams({ type: 'pod', name, namespace }).toString()}`,
  );
  const { kind, state, waitsFor, warning, placement } = chain.at(-1) ?? {};
  // All other nodes refuse the Pod for its affinity.
  const refusals = (placement?.refused ?? [])
    .map(({ reason }) => reason)
    .filter((reason) => !reason.includes('affinity'));
  return [`${kind} ${state}${waitsFor === undefined ? '' : `, waits for ${waitsFor}`}`, ...refusals, warning ?? []]
    .flat()
    .join('; ');
}

function podOf({ key, lifeSeconds }: Run, { name, node, task, claim }: PodWish) {
  const env = {
    NODE_OPTIONS: `--import=data:text/javascript;base64,${readFileSync(PROBE, 'base64')}`,
    CHECK_NAME: name,
    CHECK_KEY: key,
    CHECK_TASK: task,
    CHECK_PORTS: `${OPEN_PORT},${GUARDED_PORT}`,
  };
  const nodeSelectorTerms = [{ matchFields: [{ key: 'metadata.name', operator: 'In', values: [node] }] }];
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name, labels: { [POD_LABEL]: name } },
    spec: {
      // Not `nodeName`: the scheduler is under test, too, and claims wait for its choice.
      affinity: node && { nodeAffinity: { requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms } } },
      tolerations: [{ operator: 'Exists' }],
      restartPolicy: 'Never',
      activeDeadlineSeconds: lifeSeconds,
      terminationGracePeriodSeconds: 1,
      automountServiceAccountToken: false,
      enableServiceLinks: false,
      volumes: claim && [{ name: 'data', persistentVolumeClaim: { claimName: claim } }],
      containers: [
        {
          name: 'check',
          image: DEMO_IMAGE,
          imagePullPolicy: 'IfNotPresent',
          env: Object.entries(env).map(([variable, value]) => ({ name: variable, value })),
          volumeMounts: claim && [{ name: 'data', mountPath: '/data' }],
        },
      ],
    },
  };
}

/** An HTTP request whose answer must be the name of a Pod, or a DNS question whose answer must be an address. */
export type Question = { expected: string } & ({ host: string; port: number } | { name: string; only?: string[] });

export interface Answer {
  /** Absent: the answer was the expected one. */
  error?: string;
  isConnected?: boolean;
  /** The Pod's DNS server is none of `only`. */
  isSkipped?: boolean;
}

/** Sends a request from a Pod's own network. It goes through the API's proxy, so it needs neither logs nor exec. */
export async function askFrom(run: Run, pod: string, questions: readonly Question[]): Promise<Answer[]> {
  const path = `${pathOf(run, 'pods')}/${pod}:${OPEN_PORT}/proxy/${run.key}`;
  const said = await run.api.text('POST', path, questions).catch((error: unknown) => {
    throw new Error(`the API cannot reach the client Pod: ${reasonOf(error)}`, { cause: error });
  });
  return JSON.parse(said) as Answer[];
}
