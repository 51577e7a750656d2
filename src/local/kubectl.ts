/** Notices that the user has no kubectl, and says how to get it. */
import { isProgramExecutable } from '#src/drivers/process/files.ts';

export const hasKubectl = (): boolean =>
  isProgramExecutable('kubectl', { cwd: process.cwd(), env: { PATH: process.env['PATH'] ?? '' } });

export const HOW_TO_GET_KUBECTL =
  "install it: 'sudo apt install kubernetes-client' on Debian 13, 'sudo snap install kubectl --classic' on Ubuntu, or see https://kubernetes.io/docs/tasks/tools/";

/** Returns the advice if a shell on this machine has failed for lack of kubectl. */
export const explainMissingKubectl = (stderr = ''): string | undefined =>
  /\bkubectl: (command )?not found/.test(stderr) ? `kubectl was not found; ${HOW_TO_GET_KUBECTL}` : undefined;
