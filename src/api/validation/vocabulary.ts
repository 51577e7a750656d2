/** Values and small tests that the rules of several kinds share. */
import { isQuantity, parseQuantity } from '../quantity.ts';

export const PROTOCOLS = ['SCTP', 'TCP', 'UDP'];

/** The resources that a container can ask for without a domain in their name. */
export const CONTAINER_RESOURCE = /^(?:cpu|memory|ephemeral-storage|hugepages-.+)$/;

export const isSelectorOperator = (operator: string): boolean => /^(?:In|NotIn|Exists|DoesNotExist)$/.test(operator);

/** A resource of a device plug-in or a driver. */
export const isExtendedResource = (name: string): boolean => name.includes('/') && !name.includes('kubernetes.io/');

export const hasFraction = (amount: string): boolean =>
  isQuantity(amount) && parseQuantity(amount).nano % 1_000_000_000n !== 0n;

/** The path stays below the folder that it starts from. */
export const isLocalPath = (path: string): boolean => !path.startsWith('/') && !path.split('/').includes('..');
