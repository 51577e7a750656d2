/**
 * Helpers for the programs that compare single responses of Kubernetes and Kontiki. They connect to both servers and
 * find the relevant differences.
 */
import { readFileSync } from 'node:fs';
import type { Answer } from './requests/case.ts';
import { describe, differences } from './requests/differences.ts';
import { plain } from './requests/normalise.ts';
import { isAccepted } from './requests/results.ts';
import { connect, type Server } from './requests/server.ts';

export function bothServers(): [real: Server, ours: Server] {
  const serverOf = (variable: string) => connect(variable, process.env[variable] ?? '');
  return [serverOf('REAL_KUBECONFIG'), serverOf('OURS_KUBECONFIG')];
}

/**
 * Describes the differences between two responses. `onAccepted` is called for each difference that the program's own
 * accepted.json allows.
 */
type Finder = (name: string, answers: readonly Answer[], onAccepted?: () => void) => string[];

/**
 * Returns a function that describes the differences between two responses. It omits differences in wording and those
 * accepted by `acceptedFile` or by the request comparison.
 */
export function finder(acceptedFile: URL, namespace: string): Finder {
  const accepted = JSON.parse(readFileSync(acceptedFile, 'utf8')) as { difference: string; case?: string }[];
  const isOwn = (name: string, text: string) =>
    accepted.some((one) => new RegExp(one.case ?? '').test(name) && new RegExp(one.difference, 's').test(text));
  return (name, answers, onAccepted) => {
    const [real, ours] = answers.map((answer) => plain(answer, namespace)) as [Answer, Answer];
    return differences(real, ours)
      .filter((one) => one.class !== 'wording' && !isAccepted(name, one))
      .map(describe)
      .filter((text) => {
        if (!isOwn(name, text)) return true;
        onAccepted?.();
        return false;
      });
  };
}
