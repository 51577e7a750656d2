/** `kontiki lab run --figures`: writes each figure as SVG and PDF, and its caption as text. */
import { existsSync } from 'node:fs';
import { mkdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { errorMessageOf } from '#src/base/errors.ts';
import { prepareOutputFile } from '#src/host/output-file.ts';
import { renderPdf, renderSvg } from '#src/lab/drawing.ts';
import { buildFigureFiles } from '#src/lab/measurement/report.ts';
import type { ExperimentResults } from '#src/lab/measurement/results.ts';
import { TrueTypeFont } from '#src/lab/measurement/truetype.ts';
import { type ParsedFlags, readTextFlag, UsageError } from '../usage.ts';

/** Where Debian, Fedora, Arch, Alpine and macOS keep a sans-serif font. Those with Helvetica's widths come first. */
const SYSTEM_FONTS = [
  ...['truetype/liberation', 'truetype/liberation2', 'liberation-sans', 'liberation-sans-fonts', 'liberation'].map(
    (folder) => `/usr/share/fonts/${folder}/LiberationSans-Regular.ttf`,
  ),
  '/System/Library/Fonts/Supplemental/Arial.ttf',
  ...['DejaVuSansCondensed', 'DejaVuSans'].flatMap((name) =>
    ['truetype/dejavu', 'dejavu-sans-fonts', 'dejavu', 'TTF'].map((folder) => `/usr/share/fonts/${folder}/${name}.ttf`),
  ),
];

export const findSystemFont = (): string | undefined => SYSTEM_FONTS.find((path) => existsSync(path));

export interface FigureOutput {
  folder: string;
  font: TrueTypeFont | undefined;
}

/** Makes the folder and reads the font before the experiment runs. Returns undefined without `--figures`. */
export async function prepareFigureOutput(flags: ParsedFlags): Promise<FigureOutput | undefined> {
  const folder = readTextFlag(flags, 'figures', '');
  const named = readTextFlag(flags, 'font', '');
  if (folder === '' && named !== '')
    throw new UsageError('--font is for the PDF files of --figures; add --figures DIR');
  if (folder === '') return undefined;
  await mkdir(folder, { recursive: true }).catch((error: unknown) => {
    throw new UsageError(`--figures ${folder} cannot be made: ${errorMessageOf(error)}`);
  });
  const path = named === '' ? findSystemFont() : named;
  if (path === undefined) return { folder, font: undefined };
  const bytes = await readFile(path).catch((error: unknown) => {
    throw new UsageError(`--font ${path} cannot be read: ${errorMessageOf(error)}`);
  });
  return { folder, font: new TrueTypeFont(bytes, path) };
}

export async function writeFigures(results: ExperimentResults, { folder, font }: FigureOutput): Promise<void> {
  const figures = buildFigureFiles(results);
  for (const { name, drawing, caption } of figures) {
    const files = {
      svg: `${renderSvg(drawing, { isAlone: true })}\n`,
      pdf: renderPdf(drawing, font),
      txt: `${caption}\n`,
    };
    for (const [type, content] of Object.entries(files))
      await (await prepareOutputFile(join(folder, `${name}.${type}`))).write(content);
  }
  console.error(`${figures.length} figures are in ${folder}, each as SVG and PDF, with its caption as text`);
  if (font === undefined)
    console.error(
      '! the PDF files embed no font, since none was found: install Liberation Sans, or add --font FILE.ttf',
    );
}
