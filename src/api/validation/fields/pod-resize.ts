/**
 * Validation rules for pods/resize: only the cpu and memory of containers may change. Source: Kubernetes 1.36
 * validation.go, ValidatePodResize.
 */
import { isSemanticallyEqual } from '../../always-written.ts';
import { deepEqual } from '../../object.ts';
import type { Container } from '../../objects/container.ts';
import type { Pod } from '../../objects/pod.ts';
import { qosClassOf } from '../../pod-qos.ts';
import { MIRROR_POD_ANNOTATION } from '../../well-known.ts';
import type { ValidationCauses } from '../causes.ts';

const GROUPS = ['containers', 'initContainers'] as const;
const RESIZABLE = ['cpu', 'memory'];
const EMPTY_DIR = 'io.k8s.api.core.v1.EmptyDirVolumeSource';
const RESOURCES = 'io.k8s.api.core.v1.ResourceRequirements';

export function validatePodResize(causes: ValidationCauses, updated: Pod, current: Pod): void {
  if (current.metadata?.annotations?.[MIRROR_POD_ANNOTATION] !== undefined)
    causes.forbidden('', 'static pods cannot be resized');
  if (current.spec?.os?.name === 'windows') causes.forbidden('', 'windows pods cannot be resized');
  const before = current.status?.qosClass ?? qosClassOf(current);
  if (qosClassOf(updated) !== before)
    causes.invalid('spec', before, 'Pod QOS Class may not change as a result of resizing');
  if (!isSupported(current)) causes.forbidden('spec', 'Pod running on node without support for resize');
  // Kubernetes resizes these since 1.36. Our kubelet sets them once, on the Pod's sandbox, so a stored change would have no effect.
  if (!isSemanticallyEqual(RESOURCES, updated.spec?.resources ?? {}, current.spec?.resources ?? {}))
    causes.forbidden(
      'spec.resources',
      "a Pod's own resources cannot be resized in place; resize its containers, or replace the Pod",
    );
  for (const [index, { emptyDir }] of (updated.spec?.volumes ?? []).entries())
    if (!isSemanticallyEqual(EMPTY_DIR, emptyDir ?? {}, current.spec?.volumes?.[index]?.emptyDir ?? {}))
      causes.forbidden(`spec.volumes[${index}].emptyDir`, 'a volume cannot be resized in place; replace the Pod');
  for (const group of GROUPS) {
    for (const [index, container] of (updated.spec?.[group] ?? []).entries()) {
      const old = current.spec?.[group]?.[index];
      if (old !== undefined) validateContainerResize(causes, `spec.${group}[${index}]`, { container, old, group });
    }
  }
}

function validateContainerResize(
  causes: ValidationCauses,
  at: string,
  { container, old, group }: { container: Container; old: Container; group: (typeof GROUPS)[number] },
): void {
  if (deepEqual(container.resources ?? {}, old.resources ?? {})) return;
  if (group === 'initContainers' && old.restartPolicy !== 'Always') {
    causes.forbidden(at, 'resources for non-sidecar init containers are immutable');
  }
  for (const sort of ['limits', 'requests'] as const) {
    const was = old.resources?.[sort] ?? {};
    const is = container.resources?.[sort] ?? {};
    if (Object.keys(was).some((name) => RESIZABLE.includes(name) && is[name] === undefined))
      causes.forbidden(`${at}.resources.${sort}`, `resource ${sort} cannot be removed`);
    const others = new Set([...Object.keys(was), ...Object.keys(is)].filter((name) => !RESIZABLE.includes(name)));
    if ([...others].some((name) => was[name] !== is[name]))
      causes.forbidden('spec', 'only cpu and memory resources are mutable');
  }
}

/**
 * Returns true if the Pod's kubelet supports resizing, which it shows by reporting the resources of running containers.
 */
function isSupported({ status }: Pod): boolean {
  const running = (status?.containerStatuses ?? []).find(({ state }) => state?.running !== undefined);
  return running === undefined || running.resources !== undefined;
}

/**
 * Returns the stored spec with all resources and resize policies taken from the requested spec. That includes the Pod's own
 * resources and its volumes in memory, so that validation sees a change of them and refuses it.
 */
export function applyResizeToPodSpec(current: Pod['spec'], wanted: Pod['spec']): Pod['spec'] {
  const spec = { containers: [], ...current };
  if (wanted?.resources === undefined) delete spec.resources;
  else spec.resources = wanted.resources;
  if (spec.volumes !== undefined)
    spec.volumes = spec.volumes.map((volume) => {
      const emptyDir = wanted?.volumes?.find(({ name }) => name === volume.name)?.emptyDir;
      return volume.emptyDir?.medium === 'Memory' && emptyDir !== undefined ? { ...volume, emptyDir } : volume;
    });
  for (const group of GROUPS) {
    const list = spec[group];
    if (list === undefined) continue;
    spec[group] = list.map((container) => {
      const sent = wanted?.[group]?.find(({ name }) => name === container.name);
      if (sent === undefined) return container;
      const { resources: _resources, resizePolicy: _policy, ...rest } = container;
      const { resources, resizePolicy } = sent;
      return {
        ...rest,
        ...(resources === undefined ? {} : { resources }),
        ...(resizePolicy === undefined ? {} : { resizePolicy }),
      };
    });
  }
  return spec;
}
