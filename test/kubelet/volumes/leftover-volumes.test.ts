/**
 * Tests of where a Pod's Secret volumes are stored, and of which files a container gets when it starts while no server
 * is reachable.
 */
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import type { Pod } from '#src/api/objects/pod.ts';
import { createProcessVolumes } from '#src/drivers/process/volumes.ts';
import { removeSecretTmpfs, secretFolderOf } from '#src/drivers/volumes/secret-memory.ts';
import { listMountsBelow } from '#src/drivers/volumes/tmpfs.ts';
import { mountVolumes, type VolumeSources } from '#src/kubelet/volumes/volumes.ts';
import { KontikiError } from '#src/base/errors.ts';
import { hasCapability } from '#test/support/privileges.ts';

const POD: Pod = {
  metadata: { name: 'p', namespace: 'default', uid: 'u1' },
  spec: {
    containers: [
      { name: 'main', image: 'x', volumeMounts: ['key', 'token'].map((name) => ({ name, mountPath: `/${name}` })) },
    ],
    volumes: [
      { name: 'key', secret: { secretName: 'key' } },
      { name: 'token', projected: { sources: [{ serviceAccountToken: { path: 'token' } }] } },
    ],
  },
};
const END_MS = 2_000_000;
const TOKEN = `e30.${btoa(JSON.stringify({ exp: END_MS / 1000 }))}.x`;

function folder(t: ExecutionContext): string {
  const data = mkdtempSync(join(tmpdir(), 'kontiki-left-'));
  const volumes = join(data, 'volumes');
  t.teardown(async () => {
    // Nothing is mounted inside the data directory, so a user may delete it at any time.
    rmSync(data, { recursive: true });
    await removeSecretTmpfs(volumes);
  });
  return volumes;
}

/** Returns fake volume sources. If `fault` is given, every request fails with it. */
const sources = (nowMs: number, fault?: KontikiError): VolumeSources => {
  const answer = async <T>(value: T): Promise<T> => {
    if (fault) throw fault;
    return value;
  };
  return {
    facts: { podIp: '', hostIp: '', nodeName: '' },
    references: { secret: () => answer({ metadata: {}, data: { pass: btoa('word') } }) } as never,
    tokens: { tokenFor: () => answer(TOKEN) },
    client: undefined as never,
    nowMs: () => nowMs,
  };
};

test('without a server, a restarted node mounts the volume files it already had, except for an expired token', async (t) => {
  const directory = folder(t);
  const before = await mountVolumes(createProcessVolumes(directory), POD, sources(0));
  t.deepEqual(before.failures, []);

  const away = new KontikiError('AGENT_NO_SERVER', 'no server answers this agent', 'later');
  const early = await mountVolumes(createProcessVolumes(directory), POD, sources(END_MS - 1, away));
  t.deepEqual(early.failures, []);
  t.deepEqual(early.paths, before.paths);
  t.is(readFileSync(join(early.paths.get('key') ?? '', 'pass'), 'utf8'), 'word');

  const late = await mountVolumes(createProcessVolumes(directory), POD, sources(END_MS, away));
  t.deepEqual([...late.paths.keys()], ['key']);
  t.regex(late.failures.join(), /volume "token" : no server answers this agent/);

  const gone = await mountVolumes(
    createProcessVolumes(directory),
    POD,
    sources(0, new KontikiError('X', 'not found', 'later')),
  );
  t.is(gone.failures.length, 2, 'an answer counts');

  const again = await mountVolumes(createProcessVolumes(directory), POD, sources(0), early);
  t.is(again.written.size, 2, 'with a server all is written anew');
});

test('on Linux as root, Secret volumes are stored in memory and ConfigMap volumes on disk', async (t) => {
  const directory = folder(t);
  const volumes = createProcessVolumes(directory);
  const files = { a: { content: new TextEncoder().encode('b'), mode: 0o644 } };
  const secret = await volumes.write({ podUid: 'u', name: 's', files, isSecret: true });
  const map = await volumes.write({ podUid: 'u', name: 'm', files });
  const inMemory = listMountsBelow(secretFolderOf(directory));
  t.is(
    inMemory.some((path) => secret.hostPath.startsWith(`${path}/`)),
    hasCapability('SYS_ADMIN'),
  );
  t.false(inMemory.some((path) => map.hostPath.startsWith(`${path}/`)));
  t.is(readFileSync(join(directory, 'u/s/a'), 'utf8'), 'b', 'both are found in the folder of the Pod');
  await volumes.remove('u');
  t.throws(() => readFileSync(join(secret.hostPath, 'a')), { code: 'ENOENT' });
  await removeSecretTmpfs(directory);
  t.false(existsSync(secretFolderOf(directory)));
});
