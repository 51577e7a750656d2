/** How a user gets a Docker engine that answers. */
import { spawnSync } from 'node:child_process';
import { findProgram } from '#src/drivers/system/commands.ts';

const isInDockerGroup = (): boolean =>
  /\bdocker\b/.test(spawnSync('id', ['-Gn'], { encoding: 'utf8', timeout: 1000 }).stdout ?? '');

/** `isForbidden` means that the engine's socket exists, and this user may not open it. */
export function howToGetDocker({ isForbidden }: { isForbidden: boolean }): string {
  const isRoot = process.getuid?.() === 0;
  const sudo = isRoot ? '' : 'sudo ';
  const join = "join its group ('sudo usermod -aG docker $USER'), and log in again";
  if (isForbidden) return `get access to Docker: ${join}`;
  if (process.platform !== 'linux') return 'install and start Docker Desktop or Colima';
  if (findProgram('dockerd') === undefined)
    return `install Docker ('${sudo}apt install docker.io')${isRoot ? '' : `, ${join}`}`;
  const start = `start Docker ('${sudo}systemctl start docker')`;
  if (process.env['DOCKER_HOST']) return `${start}, or correct DOCKER_HOST`;
  return isRoot || isInDockerGroup() ? start : `${start}, ${join}`;
}
