import test from 'ava';
import type { ObjectIssue } from '#src/health/answers/answers.ts';
import { findingsOfSurvey } from '#src/health/notifications/findings.ts';
import { IncidentTracker } from '#src/health/notifications/incidents.ts';
import { SurveyedSites } from '#src/health/notifications/sites.ts';
import { blameMachine } from '#src/health/why/machine-causes.ts';

const NOW_MS = 1_000_000;

function issue(kind: string, name: string, state: string, more: Partial<ObjectIssue> = {}): ObjectIssue {
  const named = { kind, name, ...(kind !== 'Node' && { namespace: 'shop' }) };
  return { severity: 'bad', ...named, state, reason: state, sinceMs: NOW_MS, affects: [named], ...more };
}

test('a degraded machine is the cause of new timeouts in the namespaces that have Pods on it, and of nothing else', (t) => {
  const pods = [{ metadata: { namespace: 'shop', name: 'db-0' }, spec: { nodeName: 'c', containers: [] } }];
  const blamed = (state: string): string[] => {
    const machine = issue('Node', 'c', state);
    const others = [
      issue('Deployment', 'web', 'Hangs'),
      issue('Deployment', 'old', 'Answers500', { sinceMs: 0 }),
      issue('Deployment', 'typo', 'ImagePullBackOff'),
      issue('Deployment', 'blog', 'Hangs', { namespace: 'blog' }),
    ];
    return blameMachine([machine, ...others], machine, { pods, failovers: [] })
      .map(({ name }) => name)
      .toSorted();
  };
  t.deepEqual(blamed('LossyLink'), ['blog', 'c', 'old', 'typo']);
  t.deepEqual(blamed('SlowDisk'), ['blog', 'c', 'old', 'typo', 'web']);
});

test('a readiness probe that begins to fail together with a link is listed under its machine', (t) => {
  const pods = [{ metadata: { namespace: 'shop', name: 'raft-0' }, spec: { nodeName: 'c', containers: [] } }];
  const machine = issue('Node', 'c', 'BrokenPath');
  const others = [
    issue('StatefulSet', 'raft', 'NotReady'),
    issue('Deployment', 'later', 'NotReady', { sinceMs: 2 * NOW_MS }),
  ];
  const left = blameMachine([machine, ...others], machine, { pods, failovers: [] });
  t.deepEqual(left.map(({ name }) => name).toSorted(), ['c', 'later']);
});

for (const state of ['DiskPressure', 'FlappingLink'])
  test(`a machine with ${state} is one message, whatever parts of it fail`, (t) => {
    const problem = (node: string, part: string) => issue('Node', node, 'Problem', { part });
    const diagnoses = [
      problem('c', 'alarm'),
      problem('a', 'pod-routes'),
      problem('b', 'dns'),
      issue('Node', 'c', state),
    ];
    const findings = findingsOfSurvey({ diagnoses, alerts: [], sites: new SurveyedSites() });
    const tracker = new IncidentTracker();
    for (const nowMs of [NOW_MS, NOW_MS + 1]) tracker.take({ findings, unknown: [], nowMs, elapsedMs: 1, delayMs: 1 });
    t.deepEqual(
      tracker.incidents().flatMap(({ keys }) => keys),
      [`Node//c ${state}`, 'Node//b dns'],
    );
  });
