/** The name of the demo image that the guided tour uses. Each node builds it locally. */

export const DEMO_IMAGE = 'kontiki/demo';

export function isDemoImage(image: string): boolean {
  return /^(docker\.io\/)?kontiki\/demo(:[\w.-]+)?$/.test(image);
}
