/** How a user gets a Docker engine that answers. */
import { findProgram } from '#src/drivers/system/commands.ts';

/** `isForbidden` means that the engine's socket exists, and this user may not open it. */
export function howToGetDocker({ isForbidden }: { isForbidden: boolean }): string {
  const isRoot = process.getuid?.() === 0;
  const sudo = isRoot ? '' : 'sudo ';
  const join = "join its group ('sudo usermod -aG docker $USER'), and log in again";
  if (isForbidden) return `get access to Docker: ${join}`;
  if (process.platform !== 'linux') return 'install and start Docker Desktop or Colima';
  if (findProgram('dockerd') === undefined)
    return `install Docker ('${sudo}apt install docker.io')${isRoot ? '' : `, ${join}`}`;
  return `start Docker ('${sudo}systemctl start docker')${process.env['DOCKER_HOST'] ? ', or correct DOCKER_HOST' : ''}`;
}
