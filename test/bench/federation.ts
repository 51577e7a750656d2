/**
 * `npm run bench -- federation` runs three clusters of three nodes each, with a Service in two of them. While Pods
 * request the Service by its name `…svc.clusterset.local`, one cluster loses power, the federation's leader is
 * partitioned, and two of three clusters are powered off. It prints how long recovery takes and what fails, and asserts
 * nothing. Needs root.
 */
import { fileURLToPath } from 'node:url';
import { runOnOwnMachine, whyNoMachine } from './own-machine.ts';

export const FEDERATION_PARTS = ['off', 'cut', 'alone'] as const;

/** The options passed to federation-world.ts. */
export interface FederationTask {
  parts: readonly string[];
  graceMs: number;
}

export async function federationBench({ quick, only }: { quick: boolean; only: string[] }): Promise<void> {
  const unknown = only.find((part) => !FEDERATION_PARTS.some((known) => known === part));
  if (unknown !== undefined) throw new Error(`--only ${unknown}: the parts are ${FEDERATION_PARTS.join(', ')}`);
  const missing = whyNoMachine(['ip', 'nft', 'nsenter', 'unshare', 'kubectl']);
  if (missing !== undefined) throw new Error(`clusters of machines need ${missing}`);
  const task: FederationTask = { parts: only.length > 0 ? only : FEDERATION_PARTS, graceMs: quick ? 10_000 : 20_000 };
  await runOnOwnMachine(fileURLToPath(new URL('federation-world.ts', import.meta.url)), JSON.stringify(task));
}
