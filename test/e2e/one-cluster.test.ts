/**
 * Scenarios that harm no node run concurrently in one shared three-node cluster, because starting a cluster costs more
 * than most scenarios and they mostly wait. Their objects therefore need distinct names.
 */
import test, { type ExecutionContext } from 'ava';
import { canMakeFullLab, createLab, FULL_LAB, type Lab } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { addresses } from './addresses.ts';
import { clusterSettings } from './cluster-settings.ts';
import { controllerProcess } from './controller-process.ts';
import { customResources } from './custom-resources.ts';
import { logs } from './logs.ts';
import { metrics } from './metrics.ts';
import { snapshots } from './snapshots.ts';
import { streams } from './streams.ts';
import { tokens } from './tokens.ts';
import { volumes } from './volumes.ts';
import { workers } from './workers.ts';
import { wrongObjects } from './wrong-objects.ts';

const STORIES: Record<string, (t: ExecutionContext, lab: Lab) => Promise<void>> = {
  'at the address of a node its Pods, those of other nodes and the machine reach it': addresses,
  'a custom resource defined on one node is served by all, and goes with its definition': customResources,
  'objects that are wrong are refused in the words of Kubernetes': wrongObjects,
  'settings of the whole cluster are explained, refused when they are wrong, and followed': clusterSettings,
  'a Pod asks the API with its own token and is judged by RBAC': tokens,
  'what a Pod writes to its claim is there for the next one, and goes with the claim': volumes,
  'what a Pod wrote is in a snapshot by a CSI driver, and in the claim that is made from it': snapshots,
  'what containers wrote is found from any node, also when their Pods are gone': logs,
  'metrics of all nodes have history, and a Prometheus of a team scrapes them': metrics,
  'kubectl and watches go on when the process that serves the API dies': workers,
  'controllers work in a process of their own, and go on in the server when it dies': controllerProcess,
  'exec, cp, attach, run, debug, port-forward and proxy with each kubectl, through another node': streams,
};

let shared: Promise<Lab> | undefined;
test.after.always('the cluster ends', async () => await (await shared?.catch(() => undefined))?.close());

async function cluster(): Promise<Lab> {
  const lab = await createLab({ runtime: 'process', telemetry: true });
  const up = await lab.up();
  if (up.code === 0) return lab;
  await lab.close();
  throw new Error(up.stdout + up.stderr);
}

const canRun = canMakeFullLab();
for (const [title, play] of Object.entries(STORIES))
  needs(FULL_LAB, canRun)(title, async (t) => {
    t.timeout(900_000);
    shared ??= cluster();
    await play(t, await shared);
  });
