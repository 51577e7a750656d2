/**
 * One server on a real machine: a process with real drivers, from its start to its end.
 * Owns: the drivers that only servers get, and files that a node keeps beside its data.
 * Never imports src/cli: the commands start nodes, find them and end them.
 * Read next: world.ts (the other drivers), running.ts (signals and exit codes), agent.ts, cluster-files.ts, compiled.ts.
 */
import { availableParallelism, loadavg } from 'node:os';
import { resolve, join, dirname } from 'node:path';
import { KUBELET_PORT } from '#src/server/apiserver/kubelet/kubelet-server.ts';
import { createAcme } from '#src/drivers/acme/acme.ts';
import { createCompanions } from '#src/drivers/companions.ts';
import { createLog } from '#src/drivers/log/log.ts';
import { createPolicies } from '#src/drivers/policies/policies.ts';
import { apiAddressOf } from '#src/node/config.ts';
import { createNode, type Node } from '#src/node/node.ts';
import { noteAddresses, writeClusterFile } from './cluster-files.ts';
import { keepUnusedCode } from './compiled.ts';
import { createPageFiles, manifestsVersion, readFederationKinds, readManifests } from './dashboard-files.ts';
import { processFacts } from './machine.ts';
import { runToEnd } from './running.ts';
import { spareMemory } from './spare-memory.ts';
import { worldOf, writerOf, type HostOptions } from './world.ts';
import { existsSync, readFileSync } from 'node:fs';
import { createLoop } from '#src/base/loop.ts';
import { quietClock } from '#src/drivers/clock.ts';
import { kubeconfigText } from '#src/cluster/access.ts';
import type { Log } from '#src/base/ports/clock.ts';
import { messageOf } from '#src/base/fault.ts';
import { withNodes, credentialsIn, withCredentials, writeOutput, type Credentials } from './output-file.ts';
import { fileURLToPath } from 'node:url';
import { keepProblemsFile } from './problems-file.ts';

export type { HostOptions } from './world.ts';

/** A leader that has run for so long has executed all its code at least once. */
const SETTLED_SECONDS = 8;

/** Nothing waits long for a processor. */
const isCalm = (): boolean => loadavg()[0]! < availableParallelism();

/** Others elect another leader when this node stands still for too long. */
function isFollowed(node: Pick<Node, 'inspect'>): boolean {
  const status = node.inspect()?.members.status();
  return status?.role === 'leader' && status.voters.length > 1;
}

/** Runs the server until it has ended. */
export async function runNode(options: HostOptions): Promise<never> {
  const { data, config, logFile, keepCode } = options;
  const log = createLog({ level: config.logLevel, ...writerOf(logFile) }, config.name);
  return await runToEnd(log, async (onFatal) => {
    const { ports, host, ...experiment } = await worldOf(options, log);
    const node = createNode({
      ...experiment,
      ports: {
        ...ports,
        acme: createAcme(ports.http),
        policies: createPolicies(),
        companions: createCompanions({ directory: resolve(data) }),
      },
      host: { ...host, kubeletPort: KUBELET_PORT, dashboard: createPageFiles() },
      config,
      processFacts,
      manifests: readManifests,
      manifestsVersion: manifestsVersion(),
      federationKinds: readFederationKinds,
      describe: explainTexts(),
      onFatal,
    });
    let hasLed = false;
    return {
      node,
      async started() {
        keepProblemsFile(data, log);
        keepUnusedCode();
        spareMemory(() => isCalm() || !isFollowed(node));
        await options.joined?.(log);
        await noteAddresses(data, config, log);
        keepKubeconfig({ data, own: node.status().clients ?? apiAddressOf(config), node, log });
      },
      async beginStop() {
        hasLed = process.uptime() > SETTLED_SECONDS && node.inspect()?.members.status().role === 'leader';
        await node.handOver();
      },
      async stopped() {
        if (hasLed) await keepCode?.(writeClusterFile);
      },
    };
  });
}

/**
 * Keeps a kubeconfig for all nodes in the data directory of each node, up to date while the node runs. When a machine is lost,
 * every other one has what an operator needs. */

const LOOK_MS = 2000;
/** The time between two looks at the certificates, which have to be decoded for it. */
const RENEWAL_LOOK_MS = 10_000;

/** `own` is HOST:PORT of this node's API. The file is updated until the process ends. */
function keepKubeconfig(options: {
  data: string;
  own: string;
  node: Pick<Node, 'status' | 'issueAdmin' | 'isOutdated' | 'noteKubeconfig'>;
  log: Log;
}): void {
  const { data, own, node, log } = options;
  let done = '';
  let told = '';
  let renewedMs = -Infinity;
  const file = join(data, 'kubeconfig');
  const renew = createKubeconfigRenewal({ data, node });
  const look = async (): Promise<number | void> => {
    const { apis, replica } = node.status();
    const isDue = performance.now() - renewedMs >= RENEWAL_LOOK_MS;
    if (isDue && replica.leader !== undefined && !existsSync(join(data, 'birth.json'))) {
      await renew();
      // The first file is written below.
      if (existsSync(file)) renewedMs = performance.now();
    }
    const wanted = JSON.stringify(apis);
    // The whole status takes half a millisecond.
    if (wanted === done) return RENEWAL_LOOK_MS;
    // A node without a leader may have been removed. The first node gets its kubeconfig while it bootstraps.
    if (wanted === '{}' || replica.leader === undefined || existsSync(join(data, 'birth.json'))) return;
    const text = existsSync(file)
      ? withNodes(readFileSync(file, 'utf8'), apis, own)
      : kubeconfigText({
          ...(await node.issueAdmin()),
          defaultServer: `https://${own}`,
          nodes: Object.entries(apis).map(([name, address]) => ({ name, server: `https://${address}` })),
        });
    if (text !== undefined) await writeOutput(file, text, { isSecret: true });
    done = wanted;
  };
  createLoop({
    ...{ clock: quietClock, look, pauseMs: LOOK_MS },
    failed(error) {
      const why = messageOf(error);
      if (why !== told) log.warn('the kubeconfig of this node is not up to date', { why });
      told = why;
    },
    log,
    problem: {
      part: 'kubeconfig',
      effect: 'The kubeconfig in the data directory is not updated or renewed.',
      remedy: 'Check the free space and the permissions of the data directory.',
      needsLeader: true,
    },
  }).start(0);
}

/**
 * Replaces the certificate in the kubeconfig of a data directory when it was withdrawn or comes to its end. Who can read the data
 * directory is an administrator in any case, so on a server's machine there is always a kubeconfig that works.
 */

/** Looks at the files, and writes those that need it. */
export function createKubeconfigRenewal({
  data,
  node,
}: {
  data: string;
  node: Pick<Node, 'issueAdmin' | 'isOutdated' | 'noteKubeconfig'>;
}): () => Promise<void> {
  const above = dirname(resolve(data));
  const [own, shared, admin] = [join(data, 'kubeconfig'), join(above, 'kubeconfig'), join(data, 'admin.json')];
  /** What was read last, by file: decoding it costs more than reading it. */
  const known = new Map<string, { text: string; credentials: Credentials | undefined }>();

  let isNoted = false;

  function read(file: string): { text: string; credentials: Credentials | undefined } | undefined {
    if (!existsSync(file)) return undefined;
    const text = readFileSync(file, 'utf8');
    const last = known.get(file);
    if (last?.text === text) return last;
    const present = { text, credentials: credentialsIn(text) };
    known.set(file, present);
    return present;
  }

  const write = (file: string, text: string): Promise<void> => writeOutput(file, text, { isSecret: true });

  return async () => {
    const mine = read(own);
    let credentials = mine?.credentials;
    if (mine === undefined || credentials === undefined) return;
    if (!isNoted) {
      await node.noteKubeconfig(credentials.certificatePem);
      isNoted = true;
    }
    if (node.isOutdated(credentials)) {
      credentials = await node.issueAdmin();
      await write(own, withCredentials(mine.text, credentials));
      if (existsSync(admin)) await write(admin, `${JSON.stringify(credentials)}\n`);
    }
    // A local cluster has one for all, beside the directories of its nodes.
    const common = existsSync(join(above, 'cluster.json')) ? read(shared) : undefined;
    if (common?.credentials !== undefined && node.isOutdated(common.credentials))
      await write(shared, withCredentials(common.text, credentials));
  };
}

// The texts of `kubectl explain`, which `.ci/ensure-modules` has made.

/** Reads the texts at the first question. Where they are missing, everything else works. */
function explainTexts(): (typeName: string, field: string) => string | undefined {
  let texts: Record<string, string> | undefined;
  return (typeName, field) => {
    if (!texts) {
      try {
        const file = fileURLToPath(new URL('../../.cache/descriptions.json', import.meta.url));
        texts = JSON.parse(readFileSync(file, 'utf8')) as Record<string, string>;
      } catch {
        texts = {}; // Not made on this machine.
      }
    }
    return texts[field === '' ? typeName : `${typeName}.${field}`];
  };
}
