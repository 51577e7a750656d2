/** The default faults, for an experiment that names none: what happens to every workload sooner or later. Pure. */
import { YamlSource } from '../../fields.ts';
import { type ApplicationFaultEntry, readFaultEntries } from '../fault-entries.ts';
import { type ApplicationWorkload, targetOfWorkload } from '#src/lab/manifests/workloads.ts';
import { shortestOutageMsAt } from './service.ts';

/** A fault must outlast the outage that an accident may cause, or a single Pod would pass. */
const OUTAGES_A_FAULT = 3;

/** The planned ones come first. A run ends at a fault without a recovery, which is more likely after an accident. */
const usualKindsOf = (
  lasting: string,
): { kind: string; options: object; fits?: (workload: ApplicationWorkload) => boolean }[] => [
  // Nothing would replace a bare Pod.
  { kind: 'delete', options: { pods: 'one' }, fits: ({ kind }) => kind !== 'pod' },
  // Only a Deployment starts a new Pod first. With one Pod, the others' rollout is a deletion.
  {
    kind: 'rollout',
    options: {},
    fits: ({ kind, replicas }) =>
      kind === 'deployment' || (['statefulset', 'daemonset'].includes(kind) && replicas > 1),
  },
  {
    kind: 'slow-link',
    options: { pods: 'one', by: '100ms', for: lasting },
    fits: ({ hasOwnNetwork }) => hasOwnNetwork,
  },
  { kind: 'pause', options: { pods: 'one', for: lasting } },
  // It stays down for a time, or the verdict would depend on how fast this machine restarts a container.
  { kind: 'kill', options: { pods: 'one', for: lasting } },
];

export function usualFaultsOf(workloads: readonly ApplicationWorkload[], rate: number): ApplicationFaultEntry[] {
  const written = usualKindsOf(`${Math.ceil((OUTAGES_A_FAULT * shortestOutageMsAt(rate)) / 1000)}s`).flatMap(
    ({ kind, options, fits = () => true }) =>
      workloads.filter(fits).map((workload) => ({
        [kind]: targetOfWorkload(workload),
        ...(workload.namespace !== 'default' && { namespace: workload.namespace }),
        ...options,
        after: '0s',
      })),
  );
  const source = new YamlSource('the usual faults', JSON.stringify(written));
  const entries = readFaultEntries(source.root);
  source.end();
  return entries;
}
