/** Formats the manifest changes that were tried to make a service survive its faults, as text and as a patch. Pure. */
import { stringify } from 'yaml';
import { mergePatches, type ObjectPatch } from '#src/lab/manifests/patches.ts';
import { alignColumns } from './cost-table.ts';
import type { FaultOutcome, FixReport } from './fix-search.ts';

const rowOf = (label: string, { state, failed, requests }: FaultOutcome): string[] => [
  `    ${state === 'failed' ? '✘' : '✔'} ${label}`,
  `${failed} of ${requests} failed`,
  state === 'edge' ? 'at the edge of the goal' : '',
];

export function formatFixReports(reports: readonly FixReport[]): string[] {
  return reports.flatMap(({ workload, fixes, faults, advice }) => [
    ...(fixes.length === 0 ? [] : [`what helps ${workload}:`, ...fixes.map((one) => `  + ${one}`)]),
    ...alignColumns(
      faults.flatMap(({ fault, before, after }) =>
        after === undefined ? [] : [rowOf(fault, before), rowOf('  with that', after)],
      ),
    ),
    ...(advice === undefined ? [] : [`${workload}${fixes.length > 0 ? ' still fails' : ''}: ${advice}`]),
  ]);
}

export function formatFixPatch(reports: readonly FixReport[], basePatch: readonly ObjectPatch[]): string {
  const head = [
    '# The fields that made a fault pass, or halved its failed requests. Copy them into your manifests or your chart.',
    '# To try them on a cluster: kubectl apply --server-side --force-conflicts -f FILE',
    ...reports.flatMap(({ workload, fixes }) => fixes.map((one) => `# ${workload}: ${one}`)),
  ];
  const objects = mergePatches([...basePatch, ...reports.flatMap(({ patch }) => patch)]);
  return `${head.join('\n')}\n${objects.map((one) => stringify(one, { aliasDuplicateObjects: false })).join('---\n')}`;
}
