/** DefaultTolerationSeconds: limits how long a Pod stays on a node that is not ready or unreachable. */
import type { Toleration } from '#src/api/objects/placement.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { NOT_READY_TAINT, UNREACHABLE_TAINT } from '#src/api/well-known.ts';
import { isPodKind, type AdmissionPlugin } from './attributes.ts';

const UNREACHABLE_TAINTS = [NOT_READY_TAINT, UNREACHABLE_TAINT];

export const defaultTolerationsPlugin: AdmissionPlugin = {
  name: 'DefaultTolerationSeconds',
  mutate({ kind, subresource, object, old, core }) {
    const spec = (object as Pod | undefined)?.spec;
    if (subresource !== '' || !isPodKind(kind) || spec === undefined) return;
    const seconds = core.config.evictionTolerationSeconds;
    const tolerations = spec.tolerations ?? [];
    // An update from a manifest lacks the default tolerations, and tolerations cannot be removed, so they are added
    // again.
    const had = (key: string): boolean =>
      old === undefined || (old as Pod).spec?.tolerations?.some((one) => one.key === key) === true;
    const missing = UNREACHABLE_TAINTS.filter((key) => had(key) && !tolerations.some((one) => tolerates(one, key)));
    if (missing.length === 0) return;
    spec.tolerations = [
      ...tolerations,
      ...missing.map((key) => ({ key, operator: 'Exists', effect: 'NoExecute', tolerationSeconds: seconds })),
    ];
  },
};

function tolerates(toleration: Toleration, key: string): boolean {
  const sameKey = toleration.key === key || toleration.key === undefined || toleration.key === '';
  const sameEffect = toleration.effect === undefined || toleration.effect === '' || toleration.effect === 'NoExecute';
  return sameKey && sameEffect;
}
