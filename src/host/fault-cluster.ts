/** Equips a node that takes faults: one of a local cluster, or one with the setting `faults`. */
import type { KubeObject } from '#src/api/object.ts';
import { DEFAULT_STORAGE_CLASS_ANNOTATION } from '#src/api/well-known.ts';
import type { PodFaultTools } from '#src/base/ports/pod-fault-tools.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import { withNodeFaults } from '#src/drivers/node-faults/node-faults.ts';
import { POD_FAULT_TOOLS } from '#src/drivers/pod-faults/pod-faults.ts';
import type { NodeConfig } from '#src/node/settings/config.ts';
import { CLIENT_NODE_LABEL } from '#src/base/fault-targets.ts';
import { readManifests } from './manifests.ts';

type CompanionPorts = Pick<Ports, 'companions' | 'volumeProcess'>;

/** The first exits explain the later ones. */
const EXITS_MAX = 10;

export async function faultClusterParts(
  { name, labels, hostShare, faults }: NodeConfig,
  plain: Ports,
  localCluster: string | undefined,
): Promise<{ ports: Partial<Ports>; manifests: typeof readManifests }> {
  const { helpers, ...watched } = watchHelperProcesses(plain);
  const ports: Partial<Ports> = {
    ...watched,
    ...withNodeFaults(plain, localCluster),
    podFaults: { ...POD_FAULT_TOOLS, helpers },
  };
  if (faults !== true) return { ports, manifests: readManifests };
  // One node writes the Service rules for the whole machine. If a fault cut that one off, the clients would keep the old
  // endpoints, which they would not on a machine of their own. So the others never ask for that role.
  if ((labels?.[CLIENT_NODE_LABEL] ?? name) !== name)
    ports.dataplane = { ...plain.dataplane, acquire: () => new Promise(() => undefined) };
  const { missingHere } = await import('#src/volumes/process/devices/device.ts');
  // Where replicated volumes cannot run, claims stay local, and only the faults of disks are refused.
  if (missingHere() !== undefined) return { ports, manifests: readManifests };
  return {
    ports,
    manifests: async (isThere) =>
      (await readManifests(isThere)).map((one) => withReplicatedDefault(one, hostShare.count)),
  };
}

/**
 * Notes each helper process that exits by itself. The node starts another within a second, and soon no list of problems
 * shows the exit. But the application has lost its connections or its disk by then, so an experiment must still learn
 * of it. Watching the ports covers every kind of helper, also those of later releases.
 */
function watchHelperProcesses({
  companions,
  volumeProcess,
}: CompanionPorts): CompanionPorts & Pick<PodFaultTools, 'helpers'> {
  const state = { hasVolumeProcess: false, exits: [] as string[] };
  const note = (exit: string): void => void (state.exits.length < EXITS_MAX && state.exits.push(exit));
  const watched: CompanionPorts = {};
  if (companions !== undefined)
    watched.companions = {
      ...companions,
      start(command, on, needs) {
        const ended = (why: string): void => {
          note(`the process '${command}' has exited: ${why}`);
          on.ended(why);
        };
        return companions.start(command, { ...on, ended }, needs);
      },
    };
  if (volumeProcess !== undefined)
    watched.volumeProcess = {
      ...volumeProcess,
      async connect(on) {
        const closed = (): void => {
          note('the volume process has exited');
          on.closed();
        };
        const link = await volumeProcess.connect({ ...on, closed });
        state.hasVolumeProcess = true;
        return {
          send: (message) => link.send(message),
          close() {
            state.hasVolumeProcess = false;
            link.close();
          },
        };
      },
    };
  return { ...watched, helpers: () => state };
}

/** Makes `replicated` the default class, so that an unchanged chart has its claims on a device that can lose power. */
function withReplicatedDefault(object: KubeObject, nodes: number): KubeObject {
  if (object.kind !== 'StorageClass') return object;
  const isReplicated = object.metadata?.name === 'replicated';
  return {
    ...object,
    metadata: { ...object.metadata, annotations: { [DEFAULT_STORAGE_CLASS_ANNOTATION]: String(isReplicated) } },
    ...(isReplicated && nodes === 1 && { parameters: { copies: '1' } }),
  };
}
