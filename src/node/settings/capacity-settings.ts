/** The settings `reserved` and `maxPods`: how much of its machine a node offers to Pods. Pure. */
import {
  formatBinaryQuantity,
  isQuantity,
  parseQuantity,
  quantityMilliValue,
  quantityWholeValue,
} from '#src/api/quantity.ts';
import {
  throwInvalidSetting,
  requireIntegerSetting,
  requireMappingSetting,
  rejectUnknownSettings,
} from './setting-values.ts';

/** The default maximum number of Pods on a node, as in Kubernetes. */
export const MAX_PODS_DEFAULT = 110;
/**
 * The upper limit of `maxPods`. A node's Pod address range is a /24, of which the node and the network use a few
 * addresses.
 */
const MAX_PODS_MOST = 250;
const MIB = 1024 * 1024;

export interface CpuAndMemory {
  cpuMillis: number;
  memoryBytes: number;
}

/** Parses the setting `maxPods`. Faults: CONFIG_INVALID. */
export const parseMaxPods = (input: unknown): number => requireIntegerSetting(input, 'maxPods', 1, MAX_PODS_MOST);

/** Parses the setting `reserved`. Faults: CONFIG_INVALID. */
export function parseReservedResources(input: unknown): CpuAndMemory {
  const given = requireMappingSetting(input, 'reserved');
  rejectUnknownSettings(given, 'reserved', ['cpu', 'memory']);
  const quantityOf = (name: string, want: string) => {
    const value = given[name] ?? 0;
    const text = typeof value === 'number' ? String(value) : value;
    if (typeof text !== 'string' || !isQuantity(text) || text.startsWith('-'))
      throwInvalidSetting(`reserved.${name}`, value, want);
    return parseQuantity(text);
  };
  const memory = 'an amount of memory with its unit, such as 512Mi or 2Gi';
  const memoryBytes = quantityWholeValue(quantityOf('memory', memory));
  // Values below 1 MiB are rejected as mistakes: `512` would mean 512 bytes, and `512m` half a byte.
  if (memoryBytes > 0 && memoryBytes < MIB) throwInvalidSetting('reserved.memory', given['memory'], memory);
  return { cpuMillis: quantityMilliValue(quantityOf('cpu', 'a number of cores, such as 1 or 500m')), memoryBytes };
}

interface Share {
  hostShare: { count: number };
  reserved?: CpuAndMemory;
}

/** Returns the node's share of the machine's CPU and memory. */
export const nodeCapacityOf = ({ hostShare: { count } }: Share, machine: CpuAndMemory): CpuAndMemory => ({
  cpuMillis: Math.floor(machine.cpuMillis / count),
  memoryBytes: Math.floor(machine.memoryBytes / count),
});

/** The memory that the node's own process can count on. */
export const nodeProcessMemoryBytes = (
  { hostShare }: Share,
  host: { memoryBytes: number; memoryLimitBytes?: number },
): number => Math.min(host.memoryBytes, host.memoryLimitBytes ?? Infinity) / hostShare.count;

/** Checks that the reserved resources leave capacity for Pods. Faults: CONFIG_INVALID. */
export function requireCapacityForPods(settings: Share, machine: CpuAndMemory): void {
  const capacity = nodeCapacityOf(settings, machine);
  const { cpuMillis = 0, memoryBytes = 0 } = settings.reserved ?? {};
  if (cpuMillis > 0 && cpuMillis >= capacity.cpuMillis)
    throwInvalidSetting('reserved.cpu', `${cpuMillis}m`, `less than the ${capacity.cpuMillis}m that this node has`);
  if (memoryBytes > 0 && memoryBytes >= capacity.memoryBytes) {
    const has = `${Math.floor(capacity.memoryBytes / MIB)}Mi`;
    throwInvalidSetting(
      'reserved.memory',
      formatBinaryQuantity(memoryBytes),
      `less than the ${has} that this node has`,
    );
  }
}
