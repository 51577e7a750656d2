/** The process that runs a fault's proxy in a Pod's network namespace. fault-process.ts has its protocol. */
import { existsSync, readFileSync, writeSync } from 'node:fs';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Interception } from '#src/base/ports/pod-fault-tools.ts';
import { startDnsFaultProxy } from './dns-proxy.ts';
import { startHttpFaultProxy } from './http-proxy.ts';

const CONTAINER_POLL_MS = 100;

const print = (value: unknown): void => void writeSync(1, `${JSON.stringify(value)}\n`);

async function intercept({ pid, fault }: { pid: number; fault: Interception }): Promise<void> {
  const proxy = await (fault.protocol === 'http'
    ? startHttpFaultProxy(fault)
    : startDnsFaultProxy(fault, readFileSync(`/proc/${pid}/root/etc/resolv.conf`, 'utf8')));
  print(proxy.rules);
  // The next container may get another namespace, so the fault cannot claim to last beyond this one.
  const hasExited = await new Promise<boolean>((resolve) => {
    process.stdin.on('end', () => resolve(false)).resume();
    setInterval(() => existsSync(`/proc/${pid}`) || resolve(true), CONTAINER_POLL_MS);
  });
  const outcome = await proxy.close();
  print(hasExited ? { count: outcome.count, remark: 'ended early, when the container exited' } : outcome);
  process.exit();
}

intercept(JSON.parse(process.argv[2]!) as Parameters<typeof intercept>[0]).catch((error: unknown) => {
  writeSync(2, errorMessageOf(error));
  process.exit(1);
});
