/**
 * Wraps a container runtime so that it starts nothing for a Pod whose lease on a replicated volume has expired. It also
 * records each container's Pod, so that such Pods can be stopped. Pods without a lease are not affected.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { Runtime } from '#src/base/ports/runtime.ts';
import { type IndexedContainer, PodContainerIndex } from './container-index.ts';
import { PodLeaseFiles } from './lease-files.ts';

const NOT_INDEXED: ExpiringProblemKind = {
  part: 'fencing',
  effect: 'If this machine is cut off, its Pods with replicated volumes may run beside their successors.',
  expiresMs: 120_000,
};

export function withPodFence<R extends Runtime>(runtime: R, { directory, log }: { directory: string; log: Log }): R {
  const files = new PodLeaseFiles(directory);
  const index = new PodContainerIndex(directory);
  /** The Pod of each container in the index. */
  const podOf = new Map(index.list().map(({ id, podUid }) => [id, podUid]));

  function add(id: string, podUid: string): void {
    index.add({ id, podUid });
    podOf.set(id, podUid);
  }

  function remove(id: string): void {
    const podUid = podOf.get(id);
    if (podUid === undefined) return;
    index.remove({ id, podUid });
    if (files.read().leases.size > 0) files.removeContainer({ id, podUid });
    podOf.delete(id);
  }

  function repeatBesideLeases(containers: readonly IndexedContainer[]): void {
    const { leases } = files.read();
    for (const one of containers) if (leases.has(one.podUid)) files.addContainer(one);
  }

  const isFenced = (podUid: string): boolean => (files.read().leases.get(podUid) ?? Infinity) <= performance.now();

  function requireLease(podUid: string | undefined): void {
    if (podUid !== undefined && isFenced(podUid))
      throw new KontikiError('RUNTIME_REFUSED', "the Pod is stopped until its volume's replicas answer again", 'later');
  }

  /** A Pod gets its volumes before its containers, so no container needs the index before a volume process has run. */
  const hasHadVolumes = (): boolean => existsSync(join(directory, 'volumes'));

  const fenced: Partial<Runtime> = {
    isFenced,
    async createContainer(sandboxId, spec) {
      const podUid = spec.labels['io.kubernetes.pod.uid'];
      if (podUid === undefined || !hasHadVolumes()) return await runtime.createContainer(sandboxId, spec);
      requireLease(podUid);
      const created = await runtime.createContainer(sandboxId, spec);
      try {
        add(created.id, podUid);
        repeatBesideLeases([{ id: created.id, podUid }]);
      } catch (error) {
        await runtime.removeContainer(created.id);
        throw error;
      }
      return created;
    },
    async startContainer(id, connect) {
      requireLease(podOf.get(id));
      await runtime.startContainer(id, connect);
    },
    async exec(id, options) {
      requireLease(podOf.get(id));
      return await runtime.exec(id, options);
    },
    async removeContainer(id) {
      await runtime.removeContainer(id);
      remove(id);
    },
    // This finds the containers that an earlier release has started, and those that went with their sandbox.
    async listContainers() {
      const before = new Set(podOf.keys());
      const containers = await runtime.listContainers();
      if (!hasHadVolumes()) return containers;
      try {
        for (const { id, podUid } of containers) if (!before.delete(id)) add(id, podUid);
        for (const id of before) remove(id);
        repeatBesideLeases(containers);
      } catch (error) {
        log.warn('failed to update the index of containers', { error: errorMessageOf(error) }, NOT_INDEXED);
      }
      return containers;
    },
  };
  return { ...runtime, ...fenced };
}
