/**
 * The cluster that commands act on: its files, its processes and its nodes.
 * Read next: processes.ts, admin.ts (requests to nodes), view.ts (what the nodes report).
 *
 * A local cluster on disk:
 *
 *   <data>/cluster.json    the topology: the cluster's name, nodes, ports, runtime (written once by up)
 *   <data>/kubeconfig      admin credentials; the shared port is the default context
 *   <data>/<node>.yaml     the settings of one node
 *   <data>/<node>/         its data directory (identity, pki, wal, snapshots, runtime)
 *   <data>/<node>.log      its output
 *   <data>/<node>.pid      pid and start time of its process
 *
 * If the nodes run in a container (../container/), these files are in its volume, and the user's directory has:
 *
 *   <data>/container.json  the container's name, and the topology
 *   <data>/kubeconfig      a copy
 *   <data>/forwarder.log   errors of the process that forwards the ports
 */
import { readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { isNonEmptyFile, pathExistsOrThrow } from '#src/host/cluster-files.ts';
import { type KubeconfigServer, listKubeconfigServers } from '#src/host/kubeconfig-file.ts';
import { AGENT_STATUS_FILE, API_ADDRESS_FILE } from '#src/host/last-addresses.ts';
import { hasSystemd } from '#src/host/supervisor.ts';
import { isSystemdOff, systemdUnitsOfDirectory } from './installed-units.ts';
import { CLUSTER_START_INVOCATION } from './self.ts';
import { readKubeconfigText } from '#src/host/locked-kubeconfig.ts';

/** The file that exists in a node's data directory once the node belongs to a cluster. */
const IDENTITY = 'identity.json';
/** The lock file, which exists in a node's data directory from its first start. */
const LOCK = 'lock';

export const NODE_CONTAINER_INFO_FILE = 'container.json';

export interface TopologyNode {
  name: string;
  /** The node's host. If absent, the node runs on this machine. */
  host?: string;
  apiPort: number;
  peerPort: number;
}

export interface ClusterTopology {
  version: 1;
  /** The name of a local cluster; absent for the default name. */
  clusterName?: string;
  sharedPort: number;
  runtime: 'auto' | 'docker' | 'containerd' | 'process';
  nodes: TopologyNode[];
  /** Set if its first start had `--faults`. */
  faults?: true;
  /**
   * Set for a multi-machine cluster, where local files describe only one node, and the other nodes are learned from
   * that node's reports.
   */
  partial?: true;
}

export interface NodeContainerInfo {
  version: 1;
  /** The name of the container, and of the volume with the nodes' data. */
  name: string;
  /** The address of the engine at the first start. */
  engine: string;
  shape: ClusterTopology;
}

/** Returns the URL of a node's API, as https://HOST:PORT. */
export const nodeApiUrl = ({ host = '127.0.0.1', apiPort }: TopologyNode): string => `https://${host}:${apiPort}`;

export interface ClusterFileLayout {
  directory: string;
  shapeFile: string;
  containerFile: string;
  kubeconfig: string;
  settings: (node: string) => string;
  data: (node: string) => string;
  log: (node: string) => string;
  pid: (node: string) => string;
  /** Set if the cluster is not on this machine, and is reached as the user of a kubeconfig. No file above exists then. */
  remote?: RemoteClusterAccess;
  /** If set, requests use these credentials instead of those in `kubeconfig`. */
  credentials?: Record<'authorityPem' | 'certificatePem' | 'privateKeyPem', string>;
}

export interface RemoteClusterAccess {
  server: string;
  token: string | undefined;
  authorityPem: string | undefined;
  certificatePem: string | undefined;
  privateKeyPem: string | undefined;
}

export function clusterFileLayoutOf(directory: string): ClusterFileLayout {
  const root = resolve(directory);
  return {
    directory: root,
    shapeFile: join(root, 'cluster.json'),
    containerFile: join(root, NODE_CONTAINER_INFO_FILE),
    kubeconfig: join(root, 'kubeconfig'),
    settings: (node) => join(root, `${node}.yaml`),
    data: (node) => join(root, node),
    log: (node) => join(root, `${node}.log`),
    pid: (node) => join(root, `${node}.pid`),
  };
}

/**
 * Reads the topology of a local cluster, for commands that need the nodes' processes or files.
 * @throws CLI_NO_CLUSTER if nothing was started in the directory, CLI_IN_CONTAINER, CLI_FORBIDDEN, CLI_SHAPE_BROKEN.
 */
export function readLocalTopology(layout: ClusterFileLayout): ClusterTopology {
  if (!pathExistsOrThrow(layout.shapeFile)) {
    if (pathExistsOrThrow(layout.containerFile)) {
      const message = `the nodes of the cluster in ${layout.directory} run in a container, and this command needs them on the machine`;
      throw new KontikiError('CLI_IN_CONTAINER', `${message}; name another directory with --data`, 'never');
    }
    throw new KontikiError(
      'CLI_NO_CLUSTER',
      `there is no cluster in ${layout.directory}${insteadOfCluster(layout)}`,
      'never',
    );
  }
  if (!isNonEmptyFile(layout.shapeFile)) {
    const why = 'the machine lost power soon after the first start';
    const remedy =
      "run 'kontiki up' with the flags of the first start: it recreates the file and keeps the nodes' data";
    throw new KontikiError('CLI_SHAPE_BROKEN', `${layout.shapeFile} is empty: ${why}; ${remedy}`, 'never');
  }
  try {
    return checkedShape(JSON.parse(readFileSync(layout.shapeFile, 'utf8')));
  } catch (error) {
    const remedy = 'restore it from a copy; the nodes and their data beside it do not need it';
    const message = `${layout.shapeFile}, which names the nodes and their ports, cannot be read: ${errorMessageOf(error)}`;
    throw new KontikiError('CLI_SHAPE_BROKEN', `${message}; ${remedy}`, 'never', error);
  }
}

function insteadOfCluster({ directory }: ClusterFileLayout): string {
  const isInstalled = systemdUnitsOfDirectory(directory).length > 0;
  if (pathExistsOrThrow(join(directory, IDENTITY)))
    return `, but the data of one node; 'kontiki ${isInstalled ? 'up' : 'server'}' starts it, 'kontiki down' stops it`;
  if (isInstalled) return ", though this machine's node should have its data there; run 'kontiki doctor'";
  if (pathExistsOrThrow(join(directory, LOCK))) return ' yet: its node has neither created nor joined one; see its log';
  if (process.getuid?.() === 0 && hasSystemd() && !isSystemdOff())
    return "; 'kontiki up --host ADDRESS' creates one with this machine, 'kontiki join' joins one, and --data names the directory of another";
  return `; start one with ${CLUSTER_START_INVOCATION}, or name its directory with --data`;
}

function checkedShape(shape: unknown): ClusterTopology {
  const isNode = (node: Partial<TopologyNode> | null): boolean =>
    typeof node?.name === 'string' && Number.isInteger(node.apiPort) && Number.isInteger(node.peerPort);
  const { nodes } = (shape ?? {}) as Partial<ClusterTopology>;
  if (!Array.isArray(nodes) || nodes.length === 0 || !nodes.every(isNode))
    throw new Error("'nodes' must be a list of name, apiPort and peerPort");
  return shape as ClusterTopology;
}

/** Reads container.json. @throws CLI_SHAPE_BROKEN. */
export function readNodeContainerInfo({ containerFile }: ClusterFileLayout): NodeContainerInfo {
  try {
    const record = JSON.parse(readFileSync(containerFile, 'utf8')) as Partial<NodeContainerInfo> | null;
    if (typeof record?.name !== 'string' || !/^kontiki-[0-9a-f]+$/.test(record.name))
      throw new Error("'name' must be kontiki- and hexadecimal digits");
    return { version: 1, name: record.name, engine: String(record.engine), shape: checkedShape(record.shape) };
  } catch (error) {
    const message = `${containerFile}, which names the container of the nodes, cannot be read: ${errorMessageOf(error)}`;
    const remedy = "restore it from a copy; 'docker volume ls --filter label=kontiki.data' lists the data of clusters";
    throw new KontikiError('CLI_SHAPE_BROKEN', `${message}; ${remedy}`, 'never', error);
  }
}

/**
 * Reads a cluster's topology, for commands that only send requests. The directory may hold a local cluster, or one node
 * of a multi-machine cluster; in that case commands contact that node and all others in its kubeconfig.
 * @throws CLI_NO_KUBECONFIG, CLUSTER_IDENTITY_BROKEN, and those of `readLocalTopology`.
 */
export function readClusterTopology(layout: ClusterFileLayout): ClusterTopology {
  if (layout.remote !== undefined) return remoteTopologyOf(layout.remote);
  if (pathExistsOrThrow(layout.containerFile)) return readNodeContainerInfo(layout).shape;
  const identity = join(layout.directory, IDENTITY);
  if (pathExistsOrThrow(layout.shapeFile) || !pathExistsOrThrow(identity)) return readLocalTopology(layout);
  if (!pathExistsOrThrow(layout.kubeconfig)) {
    requireServerDataDirectory(layout);
    const message = `${layout.directory} is the data directory of a node, and has no kubeconfig`;
    const remedy = 'the node writes one as soon as it is a member; or copy that of another node of the cluster there';
    throw new KontikiError('CLI_NO_KUBECONFIG', `${message}; ${remedy}`, 'never');
  }
  const servers = serversOf(layout.kubeconfig);
  const [first] = servers;
  if (first === undefined) throw new KontikiError('CLI_NO_KUBECONFIG', `${layout.kubeconfig} names no server`, 'never');
  const ownFile = join(layout.directory, API_ADDRESS_FILE);
  const own = pathExistsOrThrow(ownFile) ? readFileSync(ownFile, 'utf8').trim() : first.address;
  const name = nameIn(identity);
  const others = servers.filter((server) => server.address !== own && server.name !== name);
  const nodes = [nodeAt(name, own), ...others.map((server) => nodeAt(server.name, server.address))];
  return { version: 1, sharedPort: 0, runtime: 'auto', nodes, partial: true };
}

function remoteTopologyOf({ server }: RemoteClusterAccess): ClusterTopology {
  const address = /^https:\/\/([^\s/]+)$/.exec(server)?.[1];
  if (address === undefined)
    throw new KontikiError(
      'CLI_NO_KUBECONFIG',
      `the server of KUBECONFIG is '${server}'; it must be https://HOST:PORT`,
      'never',
    );
  return { version: 1, sharedPort: 0, runtime: 'auto', nodes: [nodeAt(address, address)], partial: true };
}

/** Rejects an agent's data directory, which contains no administrator credentials. @throws CLI_AGENT. */
export function requireServerDataDirectory({ directory }: ClusterFileLayout): void {
  if (!pathExistsOrThrow(join(directory, AGENT_STATUS_FILE))) return;
  const remedy = "run this command on a server, whose address 'kontiki status' names here";
  throw new KontikiError(
    'CLI_AGENT',
    `${directory} is the data directory of an agent, which is not allowed to do this; ${remedy}`,
    'never',
  );
}

/** Reads the servers listed in a kubeconfig file. @throws CLI_NO_KUBECONFIG. */
function serversOf(kubeconfig: string): KubeconfigServer[] {
  try {
    return listKubeconfigServers(readKubeconfigText(kubeconfig));
  } catch (error) {
    throw new KontikiError(
      'CLI_NO_KUBECONFIG',
      `${kubeconfig} cannot be read: ${errorMessageOf(error)}`,
      'never',
      error,
    );
  }
}

function nodeAt(name: string, address: string): TopologyNode {
  const { hostname, port } = new URL(`https://${address}`);
  return { name, host: hostname, apiPort: Number(port || 443), peerPort: 0 };
}

function nameIn(identity: string): string {
  try {
    return (JSON.parse(readFileSync(identity, 'utf8')) as { nodeName: string }).nodeName;
  } catch (error) {
    throw new KontikiError(
      'CLUSTER_IDENTITY_BROKEN',
      `${identity} cannot be read: ${errorMessageOf(error)}`,
      'never',
      error,
    );
  }
}

/** Finds a node by name. @throws CLI_NO_NODE, whose message lists the existing names. */
export function requireTopologyNode(shape: ClusterTopology, name: string): TopologyNode {
  const node = shape.nodes.find((candidate) => candidate.name === name);
  if (!node) {
    throw new KontikiError(
      'CLI_NO_NODE',
      `there is no node '${name}' in this cluster; its nodes are ${shape.nodes.map((n) => n.name).join(', ')}`,
      'never',
    );
  }
  return node;
}
