/** Programs of benchmarks, compiled as what users install is: for the loader that runs these scripts, each closure costs a name. */
import { readFileSync, writeFileSync } from 'node:fs';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { build, type Plugin } from 'esbuild';
import { withSharedShapes } from '../release.d/shared-shapes.mjs';

/** Modules find data beside themselves, wherever they were put. */
const placed: Plugin = {
  name: 'own-places',
  setup(compiler) {
    compiler.onLoad({ filter: /\.ts$/ }, ({ path }) => {
      const place = JSON.stringify(pathToFileURL(path).href);
      return { contents: readFileSync(path, 'utf8').replaceAll(/import\.meta\.url/g, place), loader: 'ts' };
    });
  },
};

/** Compiles `NAME.ts` of this folder; resolves with the path of the program. */
export async function compiled(name: string): Promise<string> {
  const outfile = fileURLToPath(new URL(`../../node_modules/.cache/bench-${name}.mjs`, import.meta.url));
  await build({
    entryPoints: [fileURLToPath(new URL(`${name}.ts`, import.meta.url))],
    outfile,
    bundle: true,
    packages: 'external',
    platform: 'node',
    target: 'node20',
    format: 'esm',
    logLevel: 'warning',
    plugins: [placed],
  });
  writeFileSync(outfile, withSharedShapes(readFileSync(outfile, 'utf8')));
  return outfile;
}
