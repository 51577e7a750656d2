import test from 'ava';
import { parsePodFaultRequest } from '#src/base/pod-faults.ts';

test('a fault lasts 10 s by default, and a power cut has no duration', (t) => {
  t.like(parsePodFaultRequest({ kind: 'isolate', target: 'app in (a,b)' }), { forMs: 10_000, direction: 'both' });
  t.like(parsePodFaultRequest({ kind: 'slow-disk', target: 'node/n1', for: '1m30s', by: '1s' }), {
    forMs: 90_000,
    byMs: 1000,
  });
  t.like(parsePodFaultRequest({ kind: 'power', target: 'pod/db-0' }), { forMs: 0, namespace: 'default' });
});

for (const [given, message] of [
  [{ kind: 'fire' }, /^'kind' is "fire"; it must be .*power/],
  [{ target: 'db' }, /^'target' is "db"; it must be pod\/NAME/],
  [{ target: 'deploy/db' }, /^'target' is "deploy\/db"/],
  [{ for: '10' }, /^'for' is "10"; it must be a time with its unit/],
  [{ for: '2h' }, /at most 1h$/],
  [{ kind: 'power', for: '1s' }, /^'for' is not for power/],
  [{ from: 'app=web' }, /^'from' is not for pause, only for isolate/],
  [{ fro: 'app=web' }, /^'fro' is not known/],
] as const)
  test(`a fault with ${JSON.stringify(given)} is refused`, (t) => {
    t.throws(() => parsePodFaultRequest({ kind: 'pause', target: 'pod/db', ...given }), {
      code: 'POD_FAULT_REQUEST',
      message,
    });
  });
