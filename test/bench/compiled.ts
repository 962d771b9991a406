/** Programs of benchmarks, compiled as what users install is: for the loader that runs these scripts, each closure costs a name. */
import { readFileSync } from 'node:fs';
import { basename } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { build, transform, type Plugin } from 'esbuild';

const THREAD = /new Worker\(new URL\('(\.[^']+)\.js'/g;

/** Modules find data beside themselves, wherever they were put, and the programs of their threads compiled. */
const placed: Plugin = {
  name: 'own-places',
  setup(compiler) {
    compiler.onLoad({ filter: /\.ts$/ }, async ({ path }) => {
      const place = pathToFileURL(path).href;
      let text = readFileSync(path, 'utf8');
      for (const [start, name = ''] of text.matchAll(THREAD)) {
        text = text.replace(start, `new Worker(new URL(${JSON.stringify(await compiled(name, place))}`);
      }
      if (!text.includes('import.meta.url')) return { contents: text, loader: 'ts' };
      const define = { 'import.meta.url': JSON.stringify(place) };
      return { contents: (await transform(text, { loader: 'ts', define })).code, loader: 'js' };
    });
  },
};

/** Compiles `NAME.ts`, of this folder unless told; resolves with the path of the program. */
export async function compiled(name: string, beside = import.meta.url): Promise<string> {
  const outfile = fileURLToPath(new URL(`../../node_modules/.cache/bench-${basename(name)}.mjs`, import.meta.url));
  await build({
    entryPoints: [fileURLToPath(new URL(`${name}.ts`, beside))],
    outfile,
    bundle: true,
    packages: 'external',
    platform: 'node',
    target: 'node26',
    format: 'esm',
    logLevel: 'warning',
    plugins: [placed],
  });
  return outfile;
}
