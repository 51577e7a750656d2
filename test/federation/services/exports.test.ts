/**
 * Tests that exports of the same Service name from several clusters are merged into one Service by the rules of
 * KEP-1645.
 */
import test from 'ava';
import type { Service } from '#src/api/objects/service.ts';
import { putClusterRecord } from '#src/cluster/record-data.ts';
import { readValidServiceExports } from '#src/federation/services/checked-exports.ts';
import {
  buildServiceExportRecord,
  type ImportedServicePort,
  invalidServiceExportReason,
  mergeServiceExports,
  type ServiceExportRecord,
} from '#src/federation/services/exports.ts';
import { memoryReplica } from '#test/support/memory-replica.ts';

const port = (name: string, number: number): ImportedServicePort => ({ name, port: number, protocol: 'TCP' });
const exported = (second: number, more: Partial<ServiceExportRecord> = {}): ServiceExportRecord => ({
  createdAt: `2026-01-01T00:00:0${second}Z`,
  type: 'ClusterSetIP',
  ports: [port('http', 80)],
  ready: 1,
  ...more,
});
const merged = (some: Record<string, ServiceExportRecord>) => mergeServiceExports(new Map(Object.entries(some)));

test('mergeServiceExports merges identical exports into one Service without conflicts', (t) => {
  const all = merged({ b: exported(2), a: exported(1, { ready: 0 }) });
  t.deepEqual(all.clusters, ['a', 'b']);
  t.deepEqual(all.conflicts, []);
  t.deepEqual(all.behind.get('TCP/80'), ['b'], 'only where something answers');
});

test('mergeServiceExports unites the ports, and on a PortConflict keeps the port of the oldest export', (t) => {
  const young = exported(2, { ports: [port('http', 8080), port('admin', 90)] });
  const all = merged({ a: young, b: exported(1) });
  t.deepEqual(all.ports, [port('http', 80), port('admin', 90)]);
  t.deepEqual(all.behind.get('TCP/90'), ['a'], 'a port leads only to clusters whose Service has it');
  t.deepEqual(all.conflicts, ['PortConflict']);
});

test('mergeServiceExports takes conflicting type, session affinity and labels from the oldest export and reports the conflicts', (t) => {
  const all = merged({
    a: exported(2, { type: 'Headless', sessionAffinity: 'ClientIP', labels: { x: '1' } }),
    b: exported(1),
  });
  t.is(all.type, 'ClusterSetIP');
  t.is(all.labels, undefined);
  t.deepEqual(all.conflicts, ['TypeConflict', 'SessionAffinityConflict', 'LabelsConflict']);
});

test('invalidServiceExportReason rejects a missing or ExternalName Service, and exportOf omits target and node ports', (t) => {
  const service = (spec: object): Service => ({ metadata: { name: 'web' }, spec }) as Service;
  t.is(invalidServiceExportReason(undefined), 'NoService');
  t.is(invalidServiceExportReason(service({ type: 'ExternalName' })), 'InvalidServiceType');
  const createdAt = '2026-01-01T00:00:00Z';
  const ports = [{ port: 80, targetPort: 8080, nodePort: 30_080 }];
  t.deepEqual(buildServiceExportRecord(service({ clusterIP: 'None', ports }), 3, { createdAt }), {
    createdAt,
    type: 'Headless',
    ready: 3,
    ports: [{ port: 80, protocol: 'TCP' }],
  });
});

test('readValidServiceExports skips malformed export records and those of unknown clusters, and keeps the valid ones', async (t) => {
  const { proposer, reader } = memoryReplica();
  const good = exported(1);
  const told: [string, object][] = [
    ['a/shop/web', good],
    ['b/shop/web', { ...good, ports: undefined }],
    ['b/shop/api', { ...good, ports: [{ port: 99_999, protocol: 'TCP' }] }],
    ['b/shop/db', { ...good, type: 'Headless', endpoints: [{ ports: [], hosts: ['../x'] }] }],
    ['b/shop/x/../../y', good],
    ['gone/shop/web', good],
  ];
  const operations = told.map(([key, record]) => putClusterRecord(`exports/${key}`, record));
  await proposer.propose([{ conditions: [], operations }], { deadlineMs: 1 });
  const found = readValidServiceExports(reader.local(), new Set(['a', 'b']));
  t.deepEqual(
    [...found].map(([service, by]) => `${service} of ${[...by.keys()].join()}`),
    ['shop/web of a'],
  );
});
