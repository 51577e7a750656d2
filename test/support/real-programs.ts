/** Detects from a test file's source whether it starts browsers, clusters, engines or other programs. */

const REAL_PROGRAMS: [string, RegExp][] = [
  ['browsers', /playwright-core|launchBrowser|dashboardLab/],
  ['clusters', /\bcreateLab(?:WithoutTurn)?\b[^;]*support\/lab\.ts|support\/(?:quick-commands|ring-run|machines)\.ts/],
  ['container engines', /support\/(?:engine|dockerd|containerd|registry)\.ts/],
  ['S3 servers', /support\/s3-servers\.ts/],
  ['programs of others', /needs\(\s*['"`][^'"`]*(?:Docker|kubectl|prometheus|pebble|npm|nft|WireGuard)|clients\//],
];

/** Returns the kind of programs that a test file starts, if any. */
export const realProgramsIn = (source: string): string | undefined =>
  REAL_PROGRAMS.find(([, sign]) => sign.test(source))?.[0];
