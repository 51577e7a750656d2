/** The image that the tour uses, which nodes build themselves. */

export const DEMO_IMAGE = 'kontiki/demo';

export function isDemoImage(image: string): boolean {
  return /^(docker\.io\/)?kontiki\/demo(:[\w.-]+)?$/.test(image);
}
