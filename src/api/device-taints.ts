/** The taints that DeviceTaintRules give to devices (KEP-5055). Pure. */
import type { DeviceTaint, DeviceTaintRule } from './objects/devices.ts';

export interface DeviceName {
  readonly driver: string;
  readonly pool: string;
  readonly device: string;
}

/** An empty selector matches all devices, and a missing one none. With `all`, validation leaves it no other field. */
export function ruleSelectsDevice({ spec: { deviceSelector } }: DeviceTaintRule, name: DeviceName): boolean {
  if (deviceSelector === undefined) return false;
  const { driver = name.driver, pool = name.pool, device = name.device } = deviceSelector;
  return driver === name.driver && pool === name.pool && device === name.device;
}

export const ruleTaintsOf = (rules: readonly DeviceTaintRule[], name: DeviceName): DeviceTaint[] =>
  rules.flatMap((rule) => (ruleSelectsDevice(rule, name) ? (rule.spec.taint ?? []) : []));
