/** Machines with a real systemd as process 1. */
import { needs } from '#test/support/needs.ts';
import { createSystemdMachines, whyNoSystemdMachines } from '#test/support/systemd-machines.ts';

const missing = whyNoSystemdMachines();

needs(missing ?? 'systemd machines', missing === undefined)('a machine keeps its disk across a reboot', async (t) => {
  const machines = await createSystemdMachines(['a']);
  t.teardown(() => machines.close());
  const [a] = machines.all;
  await a!.shell('touch kept /run/lost');
  await a!.reboot();
  const { stdout } = await a!.shell('ps -p 1 -o comm=; systemctl is-active docker; ls kept /run/lost');
  t.is(stdout, 'systemd\nactive\nkept\n');
});
