/**
 * Every built-in kind, written and read back by a Go client with Kubernetes' own types (round-trip/main.go), against the
 * API server over a memory replica: `npx node test/compat/clients/round-trip.ts`. Needs Go and its module proxy.
 */
import { spawn } from 'node:child_process';
import { BUILT_IN_KINDS } from '#src/api/kinds.ts';
import { KIND_EXAMPLES } from '#test/support/kind-examples.ts';
import { startKubectlServer } from '#test/support/kubectl-server.ts';

const examples = BUILT_IN_KINDS.flatMap(({ apiVersion, kind, resource, namespaced, verbs }) => {
  const example = KIND_EXAMPLES[`${apiVersion} ${kind}`];
  // Kubernetes has removed the alpha versions that we still serve.
  if (apiVersion.includes('alpha')) return [];
  if (example === undefined || !verbs.includes('create') || !verbs.includes('get')) return [];
  const metadata = { name: 'round-trip', ...(example['metadata'] as object) };
  return [{ resource, namespaced, object: { apiVersion, kind, ...example, metadata } }];
});

const server = await startKubectlServer('kubectl');
const [command = 'go', ...args] = process.argv.length > 2 ? process.argv.slice(2) : ['go', 'run', '.'];
const program = spawn(command, args, {
  cwd: new URL('round-trip/', import.meta.url),
  env: { ...process.env, KUBECONFIG: server.kubeconfig },
  stdio: ['pipe', 'inherit', 'inherit'],
});
program.stdin.end(JSON.stringify(examples));
process.exitCode = await new Promise<number>((resolve) => program.on('close', (code) => resolve(code ?? 1)));
await server.stop();
