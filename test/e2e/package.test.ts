/** Tests Kontiki without a checkout: installed by npm and started by npx, or as a single executable file. */
import { execFile } from 'node:child_process';
import { existsSync, readFileSync, realpathSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { detectContainerEngine } from '#src/local/preflight.ts';
import { findProgramCommit } from '#src/host/commit.ts';
import { KONTIKI_VERSION } from '#src/node/version.ts';
import { installPackage, npmPath } from '#test/support/installed-package.ts';
import { createLab, PROJECT, type Output } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { isPrivilegedRoot } from '#test/support/privileges.ts';
import { isLong } from '#test/sim/seeds.ts';
import { MODULES_MOVED_TO_TESTS, RENAMED_MODULES } from '../../.build/former-modules.ts';

const LIBRARY = '/lib/x86_64-linux-gnu/libatomic.so.1';
/** Most of these modules load the table of kinds, which needs the Node.js that the package brings. */
const NEEDS_OWN_NODE =
  /^src\/(backups|lab|search|sim|cli\/(commands|lab|local|sim)|node\/health|server\/registry|volumes\/process)\//;
/** These are the programs of a child process or a thread, and run when they are imported. */
const PROGRAMS = ['src/cli/lab/restart.ts', 'src/cli/lab/worker.ts', 'src/cli/sim/watchdog-thread.ts'];

/** Returns what the notices lack of the page's libraries, a bundled package, the API definitions, and these further packages. */
function lacksOf(notices: string, ...more: string[]): string[] {
  const packages = ['@xterm/xterm', 'preact', 'uplot', '@codemirror/view', 'diff', 'xstate', ...more];
  const licenceOf = (name: string): string =>
    readFileSync(join(PROJECT, 'node_modules', name, 'LICENSE'), 'utf8').trim();
  return [
    ...packages.filter((name) => !notices.includes(licenceOf(name))),
    ...['gateway-api', 'external-snapshotter', 'karmada'].filter((name) => !notices.includes(`/${name}. Copyright`)),
  ];
}

const toImport = (path: string): string => `import('kontiki/dist/${path.replace(/ts$/, 'js')}')`;

needs('npm', npmPath !== undefined, { serial: true })(
  "after npm install, npx kontiki up starts a cluster in the project's folder",
  async (t) => {
    t.timeout(900_000);
    const lab = await createLab({ runtime: 'process', nodes: 1 });
    try {
      const { app, typed } = await installPackage(lab);
      t.deepEqual(lacksOf(readFileSync(join(app, 'node_modules/kontiki/dist/NOTICES.txt'), 'utf8')), []);
      const version = await typed('node node_modules/kontiki/src/kontiki.js --version');
      const commit = (findProgramCommit(PROJECT) ?? '').slice(0, 7);
      t.true(version.stdout.startsWith(`kontiki ${KONTIKI_VERSION}+${commit}, `), version.stdout + version.stderr);
      t.regex(version.stdout, /, node 26\./);
      if (isPrivilegedRoot && process.arch === 'x64') {
        // Hide libatomic, which a Debian system without a compiler lacks.
        const hide = existsSync(LIBRARY) ? `mount --bind /dev/null ${realpathSync(LIBRARY)} && ` : '';
        const bare = await typed(`unshare --mount sh -c '${hide}node node_modules/kontiki/src/kontiki.js --version'`);
        t.is(bare.stdout, version.stdout, bare.stderr);
      }
      const formerPaths = Object.keys({ ...RENAMED_MODULES, ...MODULES_MOVED_TO_TESTS }).filter(
        (path) => !PROGRAMS.includes(path),
      );
      const library = [
        "import('kontiki').then((named) => named.startCluster({ nodes: 0 })).then((cluster) => console.log(cluster.server))",
        // Earlier releases had no `exports`, so every file could be imported, and required without its extension.
        "import('kontiki/dist/src/node/version.js')",
        ...formerPaths.filter((path) => !NEEDS_OWN_NODE.test(path)).map(toImport),
        "['package.json', 'dist/src/base/fault', 'dist/actors/life.js', 'docs/speed.md'].map((path) => require.resolve('kontiki/' + path))",
      ];
      const used = await typed(`node -e "${library.join('; ')}"`);
      t.regex(used.stdout, /^https:\/\/127\.0\.0\.1:\d+\n$/, used.stderr);
      const imported = await typed(`${process.execPath} -e "${formerPaths.map(toImport).join('; ')}"`);
      t.is(imported.code, 0, imported.stderr);
      // npx adds half a second to each command, so only this one command goes through it.
      const up = await typed(`npx kontiki up --detach --nodes 1 --runtime process --port ${lab.port}`);
      t.is(up.code, 0, up.stdout + up.stderr);
      t.true(existsSync(join(app, '.kontiki/kubeconfig')), 'in the folder of the user');
      t.regex(
        up.stdout,
        /kubectl apply -f node_modules\/kontiki\/dist\/cluster-config\/examples\/hello\.yaml\n +npx kontiki status/,
      );
      t.regex(
        (await typed('node_modules/.bin/kontiki status')).stdout,
        new RegExp(`^leader n1.* ${RegExp.escape(KONTIKI_VERSION)}\\+${commit}\n`, 's'),
      );
      const ask = `fetch('https://127.0.0.1:${lab.port}/ui/').then((a) => a.text()).then(console.log)`;
      const page = await typed(`NODE_TLS_REJECT_UNAUTHORIZED=0 ${process.execPath} -e "${ask}"`);
      t.regex(page.stdout, /<title>Kontiki<.*src="page-\w+\.js"/s, 'the package has the built dashboard');
      const [, link] = /rel="license" href="(.+?)"/.exec(page.stdout) ?? [];
      const notices = await typed(
        `NODE_TLS_REJECT_UNAUTHORIZED=0 ${process.execPath} -e "${ask.replace('/ui/', `/ui/${link}`)}"`,
      );
      t.regex(notices.stdout, /^preact \d.*\n\n.*MIT/m, 'the dashboard serves its notices');
      const playground = await typed(
        'node_modules/.bin/kontiki playground --print && head -30 kontiki-playground.html | cut -c-200',
      );
      t.regex(playground.stdout, /<title>Kontiki playground</, 'the package has the built playground');
      t.is((await typed('node_modules/.bin/kontiki down')).code, 0);
    } finally {
      await lab.close();
    }
  },
);

needs('npm on Linux', npmPath !== undefined && process.platform === 'linux', { serial: true })(
  'npm run build produces a single executable that runs a cluster on a bare machine, a Debian package and an image',
  async (t) => {
    t.timeout(900_000);
    const lab = await createLab({ runtime: 'process', nodes: 1 });
    const file = `kontiki-linux-${process.arch}`;
    // Simulate a bare machine, on which the executable finds neither Node.js nor this checkout.
    const bare = `env -i HOME=${lab.data} PATH=/usr/sbin:/usr/bin:/sbin:/bin KONTIKI_PROGRAM=${lab.data}/program`;
    const typed = (line: string): Promise<Output> => lab.exec('sh', '-c', `cd ${lab.data} && ${line}`);
    try {
      // A full release build installs packages with npm and compresses everything, which takes minutes. Only long runs
      // do that.
      const build = ['.build/build.ts', process.arch, ...(isLong ? [] : ['--quick']), '--into', lab.data];
      await promisify(execFile)(process.execPath, build, { cwd: PROJECT, env: { ...process.env, MAKE: 'false' } });
      t.regex((await typed('sha256sum --check SHA256SUMS')).stdout, /^(kontiki\S+: OK\n){2,3}$/);
      const version = await typed(`${bare} ./${file} --version`);
      t.regex(version.stdout, /^kontiki [\d.]+\+[0-9a-f]{7}, .*, node 26\./, version.stderr);
      t.deepEqual(
        lacksOf((await typed('cat program/*/app/NOTICES.txt')).stdout, 'dockerode', `node-linux-${process.arch}`),
        [],
      );
      const up = await typed(`${bare} ./${file} up --detach --nodes 1 --runtime process --port ${lab.port} --data own`);
      t.is(up.code, 0, up.stdout + up.stderr);
      t.true(up.stdout.includes(`./${file} status --data `), up.stdout);
      t.regex((await typed(`${bare} ./${file} status --data own`)).stdout, /^leader n1/);
      t.is((await typed(`${bare} ./${file} down --data own`)).code, 0);
      // The Docker client is bundled in the executable, and reports that no engine listens at that address.
      const engine = `${bare} DOCKER_HOST=unix://${lab.data}/none ./${file} server --data other --name o --runtime docker`;
      t.regex((await typed(`${engine} --port ${lab.port}`)).stderr, /no Docker engine answers at unix:/);

      const cut = await typed(
        `head -c 20000000 ${file} > cut && chmod +x cut && ${bare} KONTIKI_PROGRAM=${lab.data}/other ./cut help`,
      );
      t.regex(cut.stderr, /kontiki: could not unpack the program to .*: the file is incomplete, or the disk is full/);
      const image = `kontiki-image-${process.arch}.tar`;
      t.regex((await typed(`tar -tf ${image}`)).stdout, /^oci-layout\nindex\.json\nmanifest\.json$/m);
      if ((await detectContainerEngine()).version !== undefined) {
        const loaded = await typed(`docker load -i ${image}`);
        t.true(loaded.stdout.includes(`Loaded image: kontiki:${KONTIKI_VERSION}\n`), loaded.stderr);
        const contained = await typed(`docker run --rm --network none kontiki:${KONTIKI_VERSION} version`);
        t.is(contained.stdout, version.stdout, contained.stderr);
        const notices = await typed(
          `docker run --rm --network none --entrypoint cat kontiki:${KONTIKI_VERSION} /usr/share/doc/kontiki/NOTICES.txt`,
        );
        t.deepEqual(lacksOf(notices.stdout), []);
        if (existsSync('/usr/bin/dpkg-query')) t.regex(notices.stdout, /^libc6 \S+, from the source package glibc /m);
        await typed(`docker rmi kontiki:${KONTIKI_VERSION} kontiki:latest`);
      }
      if (existsSync('/usr/bin/dpkg-deb')) {
        const list = await typed('dpkg-deb --contents kontiki_*.deb');
        for (const path of [
          './usr/bin/kontiki',
          './usr/lib/systemd/system/kontiki.service',
          './etc/kontiki/node.yaml',
          './usr/share/doc/kontiki/copyright',
          './usr/lib/kontiki/app/NOTICES.txt',
          './usr/share/doc/kontiki/changelog.gz',
          './usr/share/bash-completion/completions/kontiki',
          './usr/share/zsh/vendor-completions/_kontiki',
        ])
          t.true(list.stdout.includes(`${path}\n`), path);
        await typed(
          'dpkg-deb --control kontiki_*.deb control; printf \'#!/bin/sh\\necho "$1"\\n\' >systemctl; chmod +x systemctl',
        );
        for (const [hook, calls] of isPrivilegedRoot
          ? ([
              ['prerm remove', 'stop\n'],
              ['prerm upgrade 0.3.0', ''],
              ['postinst configure', 'daemon-reload\n'],
              ['postinst configure 0.1.0', 'daemon-reload\ntry-restart\n'],
            ] as const)
          : []) {
          const booted = 'mount -t tmpfs none /run && mkdir -p /run/systemd/system && PATH=$PWD:$PATH';
          t.is((await typed(`unshare --mount sh -c '${booted} control/${hook}'`)).stdout, calls, hook);
        }
      }
    } finally {
      await lab.close();
    }
  },
);
