/** Declares the node settings `hostShare`, `reserved` and `store`, and how much of its machine a node offers to Pods. Pure. */
import {
  formatBinaryQuantity,
  isQuantity,
  parseQuantity,
  quantityMilliValue,
  quantityWholeValue,
} from '#src/api/quantity.ts';
import { integerRangeValidator, invalidFieldError, type Validator } from '#src/base/validators.ts';
import { STORE_QUOTA_BYTES_MAX, STORE_QUOTA_BYTES_MIN } from '#src/cluster/store-limit.ts';
import { InvalidSettingError, settingSection } from './setting-row.ts';

const MIB = 1024 * 1024;

export interface CpuAndMemory {
  cpuMillis: number;
  memoryBytes: number;
}

/** Accepts a Kubernetes quantity that is not negative, and returns it in the unit of `convert`. */
const quantityValidator =
  (convert: typeof quantityWholeValue, want: string, isValid = (_amount: number) => true): Validator<number> =>
  (value, field) => {
    const text = typeof value === 'number' ? String(value) : value;
    const isAmount = typeof text === 'string' && isQuantity(text) && !text.startsWith('-');
    const amount = isAmount ? convert(parseQuantity(text)) : undefined;
    if (amount === undefined || !isValid(amount)) throw invalidFieldError(field, value, want);
    return amount;
  };

export const HOST_SHARE_SECTION = settingSection({
  index: { check: integerRangeValidator(0, 255), default: 0, doc: "this node's number among the nodes of its host" },
  count: {
    check: integerRangeValidator(1, 256),
    default: 1,
    doc: 'how many nodes share the host; they divide its capacity, unless they are `local`',
  },
});

export const RESERVED_SECTION = settingSection(
  {
    cpu: {
      check: quantityValidator(quantityMilliValue, 'a number of cores, such as 1 or 500m'),
      default: 0,
      doc: 'cores [reserved](runtimes.md#eviction) for the system, such as `500m`',
    },
    memory: {
      // Less than 1 MiB is a mistake: `512` would mean 512 bytes, and `512m` half a byte.
      check: quantityValidator(
        quantityWholeValue,
        'an amount of memory with its unit, such as 512Mi or 2Gi',
        (bytes) => bytes === 0 || bytes >= MIB,
      ),
      default: 0,
      doc: 'memory reserved for the system, such as `1Gi`',
    },
  },
  ({ cpu, memory }): CpuAndMemory => ({ cpuMillis: cpu, memoryBytes: memory }),
);

const QUOTA_RANGE = `${formatBinaryQuantity(STORE_QUOTA_BYTES_MIN)} to ${formatBinaryQuantity(STORE_QUOTA_BYTES_MAX)}`;

export const STORE_SECTION = settingSection(
  {
    quota: {
      check: quantityValidator(
        quantityWholeValue,
        `a size with its unit, from ${QUOTA_RANGE}`,
        (bytes) => bytes >= STORE_QUOTA_BYTES_MIN && bytes <= STORE_QUOTA_BYTES_MAX,
      ),
      defaultText: 'from the memory',
      doc: `${QUOTA_RANGE}: the [size of the state](../troubleshooting.md#a-full-store) at which new objects are refused`,
    },
  },
  ({ quota }) => ({ quotaBytes: quota }),
);

interface Share {
  hostShare: { count: number };
  local?: boolean | undefined;
  reserved?: CpuAndMemory;
}

/**
 * Returns among how many nodes the machine is divided. Each node of a local cluster offers all of it: its Pods are mostly
 * idle, and one that fits the computer must fit a node.
 */
export const capacityDivisorOf = ({ hostShare, local }: Share): number => (local === true ? 1 : hostShare.count);

/** Returns the CPU and memory that the node offers. */
export const nodeCapacityOf = (share: Share, machine: CpuAndMemory): CpuAndMemory => ({
  cpuMillis: Math.floor(machine.cpuMillis / capacityDivisorOf(share)),
  memoryBytes: Math.floor(machine.memoryBytes / capacityDivisorOf(share)),
});

/** The memory that the node's own process can count on. */
export const nodeProcessMemoryBytes = (
  { hostShare }: Share,
  host: { memoryBytes: number; memoryLimitBytes?: number },
): number => Math.min(host.memoryBytes, host.memoryLimitBytes ?? Infinity) / hostShare.count;

/** Checks that the reserved resources leave capacity for Pods. @throws CONFIG_INVALID. */
export function requireCapacityForPods(settings: Share, machine: CpuAndMemory): void {
  const capacity = nodeCapacityOf(settings, machine);
  const { cpuMillis = 0, memoryBytes = 0 } = settings.reserved ?? {};
  const tooMuch = (field: string, value: string, has: string) =>
    new InvalidSettingError(invalidFieldError(field, value, `less than the ${has} that this node has`));
  if (cpuMillis > 0 && cpuMillis >= capacity.cpuMillis)
    throw tooMuch('reserved.cpu', `${cpuMillis}m`, `${capacity.cpuMillis}m`);
  if (memoryBytes > 0 && memoryBytes >= capacity.memoryBytes)
    throw tooMuch('reserved.memory', formatBinaryQuantity(memoryBytes), `${Math.floor(capacity.memoryBytes / MIB)}Mi`);
}
