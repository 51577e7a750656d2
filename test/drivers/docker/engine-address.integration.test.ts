/**
 * Checks that Kontiki selects the same engine as the `docker` command, which creates the contexts and serves as the
 * reference.
 */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { resolveDockerEngineAddress } from '#src/drivers/docker/engine-address.ts';
import { needs } from '#test/support/needs.ts';
import { findProgram } from '#src/drivers/system/commands.ts';

const DOCKER = findProgram('docker');

function emptyHome(t: ExecutionContext): string {
  const home = mkdtempSync(join(tmpdir(), 'kt-context-'));
  t.teardown(() => rmSync(home, { recursive: true }));
  return home;
}

const docker = (env: NodeJS.ProcessEnv, ...args: string[]): string =>
  execFileSync(DOCKER ?? '', args, { env, encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] }).trim();

needs('the docker command', DOCKER !== undefined)(
  'DOCKER_HOST overrides DOCKER_CONTEXT, which overrides the current context, as in the docker command',
  (t) => {
    const HOME = emptyHome(t);
    docker({ HOME }, 'context', 'create', 'mine', '--docker', `host=unix://${HOME}/mine.sock`);
    docker({ HOME }, 'context', 'create', 'far', '--docker', 'host=tcp://127.0.0.1:12375');
    docker({ HOME }, 'context', 'use', 'mine');
    const environments = [
      { HOME },
      { HOME: '/nonexistent', DOCKER_CONFIG: `${HOME}/.docker` },
      { HOME, DOCKER_CONTEXT: 'far' },
      { HOME, DOCKER_HOST: `unix://${HOME}/other.sock`, DOCKER_CONTEXT: 'far' },
    ];
    for (const env of environments)
      t.is(
        resolveDockerEngineAddress(env).where,
        docker(env, 'context', 'inspect', '--format', '{{.Endpoints.docker.Host}}'),
      );
    t.is(resolveDockerEngineAddress({ HOME }).socketPath, `${HOME}/mine.sock`);
    t.deepEqual(resolveDockerEngineAddress({ HOME, DOCKER_CONTEXT: 'far' }).remote, {
      protocol: 'http',
      host: '127.0.0.1',
      port: '12375',
    });
  },
);

test('without DOCKER_HOST or a context the engine is at the default socket', (t) => {
  t.is(resolveDockerEngineAddress({ HOME: emptyHome(t) }).socketPath, '/var/run/docker.sock');
});

test('a Docker context that does not exist is an error, with no fallback to the default engine', (t) => {
  t.throws(() => resolveDockerEngineAddress({ HOME: emptyHome(t), DOCKER_CONTEXT: 'gone' }), {
    code: 'RUNTIME_UNAVAILABLE',
    message: /the Docker context 'gone' cannot be read.*docker context use/,
  });
});
