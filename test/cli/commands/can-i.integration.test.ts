/** Tests `kontiki can-i` against a real API server, and runs its suggested commands with the real kubectl. */
import { canICommand } from '#src/cli/commands/access/can-i.ts';
import { startKubectlServer } from '#test/support/kubectl-server.ts';
import { kubectls } from '#test/support/kubectls.ts';
import { needs } from '#test/support/needs.ts';

const binary = kubectls(27).at(-1)?.path;
const JANE = ['--as', 'jane'];
const NODE = ['--as', 'system:node:n1', '--as-group', 'system:nodes'];

const questions: [args: string[], code: number, says: RegExp][] = [
  [['get', 'pods', ...JANE], 0, /RoleBinding "jane\/default" of ClusterRole "view"/],
  [['get', 'pods', '-n', 'kube-system', ...JANE], 1, /no role that "jane" has allows get pods in kube-system/],
  [['get', 'ns', 'default', ...JANE], 0, /RoleBinding "jane\/default"/],
  [['get', 'ns/default', ...JANE], 1, /give it as a separate argument: get ns default/],
  [['list', 'namespaces', ...JANE], 1, /kubectl create clusterrole jane-list-namespaces/],
  [['get', 'pods', '--as', 'Łukasz'], 0, /to User "Łukasz"/],
  [['get', 'pods', '--as', 'constructor'], 1, /no role that "constructor" has/],
  [['list', 'nodes', ...NODE], 0, /fixed rules for nodes/],
  [['delete', 'everything', ...JANE], 1, /the cluster has no resource 'everything'/],
];

needs('kubectl', binary !== undefined, { serial: true })(
  '`kontiki can-i` reports whether a user is allowed and why, and its suggested kubectl commands grant the permission',
  async (t) => {
    t.timeout(120_000);
    const server = await startKubectlServer(binary ?? '');
    const { log, error } = console;
    let told: string[] = [];
    const ask = async (args: string[]): Promise<number> => {
      told = [];
      console.log = console.error = (line: string) => void told.push(line);
      try {
        return await canICommand([...args, '--why', '--kubeconfig', server.kubeconfig]);
      } finally {
        Object.assign(console, { log, error });
      }
    };
    try {
      for (const user of ['jane', 'Łukasz'])
        await server.kubectl(
          `create rolebinding ${user === 'jane' ? user : 'other'} --clusterrole=view --user=${user}`,
        );
      for (const [args, code, says] of questions) {
        t.is(await ask(args), code, args.join(' '));
        t.regex(told.join('\n'), says, args.join(' '));
      }
      await t.throwsAsync(ask(['get', 'pods', '--as', 'a\nb']), { message: /must not contain line breaks/ });
      // The suggested commands grant exactly the missing permission.
      for (const args of [
        ['impersonate', 'users', 'eve', ...JANE],
        ['get', '/metrics', ...JANE],
      ]) {
        t.is(await ask(args), 1);
        for (const line of told.slice(-2)) await server.kubectl(line.trim().replace(/^kubectl /, ''));
        t.is(await ask(args), 0, told.join('\n'));
      }
      t.is(await ask(['approve', 'signers', 'example.com/mine', ...JANE]), 1);
      const [, role = ''] = /^ +echo '(.*)' \| kubectl apply -f -$/m.exec(told.join('\n')) ?? [];
      await server.kubectl('apply -f -', role);
      await server.kubectl((told.at(-1) ?? '').trim().replace(/^kubectl /, ''));
      t.is(await ask(['approve', 'signers', 'example.com/mine', ...JANE]), 0);
    } finally {
      await server.stop();
    }
  },
);
