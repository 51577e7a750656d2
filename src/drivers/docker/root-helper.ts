/**
 * Does work on volumes that needs root, for a node that does not run as root. Containers write to the volumes as root.
 */
import { imageNameInContainerEngine } from '../engines/demo-image.ts';
import { DEMO_IMAGE } from '#src/base/demo-image.ts';
import { callDockerEngine, type DockerEngine } from './engine.ts';
import type { DockerImages } from './images.ts';

const VOLUMES = '/volumes';

/** A script that does the same as `giveToGroup` in src/drivers/volumes/volumes.ts, in a separate process. */
const GIVE = `const fs=require('fs'),[root,group,file]=process.argv.slice(1);const give=(path)=>{const s=fs.lstatSync(path);
fs.lchownSync(path,s.uid,+group);if(s.isSymbolicLink())return;fs.chmodSync(path,s.mode&4095|+file|(s.isDirectory()?1096:0));
if(s.isDirectory())for(const name of fs.readdirSync(path))give(path+'/'+name)};give(root)`;

export interface PrivilegedFileHelper {
  /** Removes a path below the volumes directory. */
  remove(path: string): Promise<void>;
  giveToGroup(path: string, group: number, access: 'read' | 'write'): Promise<void>;
}

export function createPrivilegedFileHelper(options: {
  engine: DockerEngine;
  images: DockerImages;
  directory: string;
}): PrivilegedFileHelper {
  const { engine, images, directory } = options;
  async function run(command: string[]): Promise<void> {
    await images.ensure(DEMO_IMAGE, 'IfNotPresent');
    const helper = await callDockerEngine(
      engine,
      'create helper',
      engine.calls.createContainer({
        Image: imageNameInContainerEngine(DEMO_IMAGE),
        Entrypoint: command,
        User: '0',
        HostConfig: { NetworkMode: 'none', Mounts: [{ Type: 'bind', Source: directory, Target: VOLUMES }] },
      }),
    );
    try {
      await callDockerEngine(engine, 'start helper', helper.start());
      await callDockerEngine(engine, 'wait for helper', helper.wait());
    } finally {
      await callDockerEngine(engine, 'remove helper', helper.remove({ force: true, v: true }));
    }
  }
  return {
    remove: (path) => run(['rm', '-rf', `${VOLUMES}/${path}`]),
    giveToGroup: (path, group, access) =>
      run(['node', '-e', GIVE, `${VOLUMES}/${path}`, String(group), String(access === 'write' ? 0o660 : 0o440)]),
  };
}
