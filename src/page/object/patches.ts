/** Actions that make one small change to an object. */
import type { DiscoveredKind } from '../cluster/kinds.ts';
import type { DashboardKubeObject } from '../cluster/live-object.ts';
import { valueAtPath } from './facts.tsx';

export interface QuickPatchAction {
  title: string;
  /** The effect of the action, in a sentence. */
  meaning: string;
  /** A merge patch (RFC 7396). */
  body: () => object;
}

/** The annotation by which `kubectl rollout restart` changes the template. */
export const RESTARTED_AT_ANNOTATION = 'kubectl.kubernetes.io/restartedAt';

export function quickPatchActionsFor({ group, kind }: DiscoveredKind, object: DashboardKubeObject): QuickPatchAction[] {
  const patches: QuickPatchAction[] = [];
  if (group === 'apps' && ['Deployment', 'StatefulSet', 'DaemonSet'].includes(kind))
    patches.push({
      title: 'Restart',
      meaning: 'Replaces the Pods with new ones, following the update strategy.',
      body: () => ({
        spec: { template: { metadata: { annotations: { [RESTARTED_AT_ANNOTATION]: new Date().toISOString() } } } },
      }),
    });
  const toggle = (
    field: string,
    [on, off]: [QuickPatchAction['title'], QuickPatchAction['title']],
    meanings: [string, string],
  ): void => {
    const isOn = valueAtPath(object, 'spec', field) === true;
    patches.push({
      title: isOn ? off : on,
      meaning: meanings[isOn ? 1 : 0],
      body: () => ({ spec: { [field]: !isOn } }),
    });
  };
  if (group === 'apps' && kind === 'Deployment')
    toggle(
      'paused',
      ['Pause', 'Resume'],
      [
        'Changes to the Pod template are not rolled out until you resume.',
        'Rolls out pending changes to the Pod template.',
      ],
    );
  if (group === 'batch' && (kind === 'Job' || kind === 'CronJob'))
    toggle('suspend', ['Suspend', 'Resume'], ['No Pods are started until you resume.', 'Pods are started again.']);
  if (group === '' && kind === 'Node')
    toggle(
      'unschedulable',
      ['Cordon', 'Uncordon'],
      ['No new Pods are scheduled to this node. Running Pods stay.', 'New Pods can be scheduled to this node again.'],
    );
  return patches;
}
