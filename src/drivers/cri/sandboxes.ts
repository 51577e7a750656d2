/** Manages containerd's Pod sandboxes. Each has a file that stores the spec it was created from. */
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { HostPort, SandboxSpec, SandboxState } from '#src/base/ports/runtime.ts';
import { createPodCgroup, removePodCgroup } from '../engines/pod-cgroup.ts';
import { buildHostsFile, buildResolvConf, hostResolvConfForPod } from '../engines/pod-files.ts';
import { RUNTIME_DRIVER_LABELS } from '../engines/security.ts';
import type { HostPorts } from '../host-ports/host-ports.ts';
import { preparePodsParent } from '../pods-cgroup/parent.ts';
import type { CriEngine } from './client.ts';
import { type CniDirectories, hasOtherCniPlugin, installCniPlugin } from './cni.ts';
import type { CriImages } from './images.ts';
import { buildCriSandboxConfig, criOwnerLabels, type CriOwnerNode } from './specs.ts';
import { type CriSandbox, freeCriNameOnConflict, ignoreCriNotFound, sandboxStateFromCri } from './states.ts';

interface Kept {
  spec: SandboxSpec;
  /** The Pod's own cgroup, or else that of all Pods, if there is one. */
  cgroupParent?: string | undefined;
}

const textOf = (path: string): string => (existsSync(path) ? readFileSync(path, 'utf8') : '');

export interface CriSandboxes {
  at: (id: string) => Promise<{ raw: CriSandbox; state: SandboxState }>;
  /**
   * Lists the sandboxes. Also opens the host ports of ready sandboxes, and closes the host ports of removed sandboxes.
   */
  list: () => Promise<SandboxState[]>;
  run: (spec: SandboxSpec) => Promise<SandboxState>;
  stop: (id: string) => Promise<void>;
  /** Removes a sandbox with its containers. */
  remove: (id: string) => Promise<void>;
  /** The directory of a sandbox, and the spec that it was created from. */
  kept: (state: SandboxState) => { place: string; spec: SandboxSpec };
  /**
   * Cleans up after a deleted Pod: removes the directories of sandboxes that the engine lost before they were removed.
   */
  sweep: (podUid: string) => void;
}

export function createCriSandboxes(options: {
  engine: CriEngine;
  owner: CriOwnerNode;
  network: 'netns' | 'bridge';
  cni: CniDirectories | undefined;
  hasPodsCgroup?: boolean | undefined;
  directory: string;
  hostPorts: HostPorts;
  images: CriImages;
  removeContainer: (id: string) => Promise<void>;
}): CriSandboxes {
  const { engine, owner, network, hostPorts, images, removeContainer } = options;
  const placeOf = (podUid: string, attempt: number): string => join(options.directory, `${podUid}-${attempt}`);

  async function sandboxAt(id: string): Promise<{ raw: CriSandbox; state: SandboxState }> {
    const { status, info } = await engine.call<{
      status: CriSandbox & { network: { ip: string } | null };
      info: Record<string, string>;
    }>('PodSandboxStatus', { podSandboxId: id, verbose: true });
    const { pid } = JSON.parse(info['info'] ?? '{}') as { pid?: number };
    const ip = network === 'netns' ? status.annotations[RUNTIME_DRIVER_LABELS.ip] : status.network?.ip;
    return {
      raw: status,
      state: sandboxStateFromCri(status, { pid: network === 'netns' ? pid : undefined, ip: ip || undefined }),
    };
  }

  async function openPorts({ annotations }: CriSandbox, state: SandboxState): Promise<string[]> {
    const ports = JSON.parse(annotations[RUNTIME_DRIVER_LABELS.hostPorts] ?? '[]') as HostPort[];
    if (ports.length === 0 || state.state !== 'ready' || state.ip === undefined) return [];
    return await hostPorts.open(state.id, { ip: state.ip, ports });
  }

  async function removeSandbox(id: string): Promise<void> {
    hostPorts.close(id);
    const found = await sandboxAt(id).catch(ignoreCriNotFound);
    if (!found) return;
    await engine.call('StopPodSandbox', { podSandboxId: id }).catch(ignoreCriNotFound);
    const members = await engine.call<{ containers: { id: string }[] }>('ListContainers', {
      filter: { podSandboxId: id },
    });
    for (const { id: member } of members.containers) await removeContainer(member);
    await engine.call('RemovePodSandbox', { podSandboxId: id }).catch(ignoreCriNotFound);
    await removePodCgroup(found.state);
    rmSync(placeOf(found.state.podUid, found.state.attempt), { recursive: true, force: true });
  }

  return {
    at: sandboxAt,
    async list() {
      const filter = { labelSelector: criOwnerLabels(owner) };
      const { items } = await engine.call<{ items: CriSandbox[] }>('ListPodSandbox', { filter });
      hostPorts.keepOnly(new Set(items.map(({ id }) => id)));
      const states: SandboxState[] = [];
      for (const { id } of items) {
        const found = await sandboxAt(id).catch(ignoreCriNotFound);
        if (!found) continue;
        states.push(found.state);
        await openPorts(found.raw, found.state);
      }
      return states;
    },
    async run(spec) {
      if (spec.userNamespace)
        throw new KontikiError(
          'RUNTIME_UNSUPPORTED',
          'spec.hostUsers: with containerd no user namespaces are made',
          'never',
        );
      const place = placeOf(spec.podUid, spec.attempt);
      mkdirSync(join(place, 'logs'), { recursive: true });
      const manager = owner.cgroupParent ? 'systemd' : 'cgroupfs';
      const parent = options.hasPodsCgroup ? await preparePodsParent(manager) : undefined;
      const { cgroupParent = parent, notes: unbounded } = await createPodCgroup(spec, manager, parent);
      writeFileSync(join(place, 'sandbox.json'), JSON.stringify({ spec, cgroupParent } satisfies Kept));
      // The CNI plug-in is installed again, because `kubeadm reset` or a new set of plug-ins may have removed its
      // files.
      if (options.cni !== undefined && !hasOtherCniPlugin(options.cni)) installCniPlugin(options.cni);
      const config = buildCriSandboxConfig(
        spec,
        { ...owner, cgroupParent: cgroupParent ?? owner.cgroupParent },
        join(place, 'logs'),
      );
      const run = (): Promise<{ podSandboxId: string }> =>
        engine.call('RunPodSandbox', { config, runtimeHandler: spec.runtimeHandler ?? '' });
      const running = run().catch(async (error: unknown) => {
        // From containerd 2 on, this error message is the only place that names the engine's sandbox image.
        const missing = /failed to get sandbox image "([^"]+)"/.exec(errorMessageOf(error))?.[1];
        if (missing === undefined) throw error;
        await images.ensurePause(missing);
        return await run();
      });
      const { podSandboxId } = await freeCriNameOnConflict(running, removeSandbox).catch(async (error: unknown) => {
        await removePodCgroup(spec);
        throw error;
      });
      const { raw, state } = await sandboxAt(podSandboxId);
      writeFileSync(join(place, 'hosts.made'), buildHostsFile(spec, { ip: state.ip, host: textOf('/etc/hosts') }));
      if (spec.dns) writeFileSync(join(place, 'resolv.conf'), buildResolvConf(spec.dns, hostResolvConfForPod(spec)));
      const notes = [...unbounded, ...(await openPorts(raw, state))];
      return notes.length > 0 ? { ...state, notes } : state;
    },
    async stop(id) {
      hostPorts.close(id);
      await engine.call('StopPodSandbox', { podSandboxId: id }).catch(ignoreCriNotFound);
    },
    remove: removeSandbox,
    kept({ podUid, attempt }) {
      const place = placeOf(podUid, attempt);
      return { place, ...(JSON.parse(readFileSync(join(place, 'sandbox.json'), 'utf8')) as Kept) };
    },
    sweep(podUid) {
      const all = existsSync(options.directory) ? readdirSync(options.directory) : [];
      for (const name of all.filter(
        (one) => one.startsWith(`${podUid}-`) && /^\d+$/.test(one.slice(podUid.length + 1)),
      ))
        rmSync(join(options.directory, name), { recursive: true, force: true });
    },
  };
}
