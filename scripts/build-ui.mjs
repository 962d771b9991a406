// Makes the dashboard out of src/ui: a page, scripts and styles with hashes in their names, each also compressed.
//
//   node scripts/build-ui.mjs [FOLDER]     dist/ui unless told
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { brotliCompressSync } from 'node:zlib';
import { build } from 'esbuild';

const root = dirname(dirname(fileURLToPath(import.meta.url)));

/** What the first page needs may weigh so much, compressed. */
const FIRST_LOAD_BYTES = 150 * 1024;

/** Returns what was built in, as esbuild tells it, for the licences. */
export async function buildUi(folder) {
  const { metafile, outputFiles } = await build({
    entryPoints: { app: join(root, 'src/ui/main.tsx') },
    outdir: folder,
    entryNames: '[name]-[hash]',
    chunkNames: '[name]-[hash]',
    bundle: true,
    splitting: true,
    format: 'esm',
    platform: 'browser',
    target: ['chrome119', 'firefox121', 'safari17.4'],
    jsx: 'automatic',
    jsxImportSource: 'preact',
    minify: true,
    legalComments: 'none',
    define: { 'process.env.NODE_ENV': '"production"' },
    metafile: true,
    write: false,
    logLevel: 'warning',
    absWorkingDir: root,
  });
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder, { recursive: true });
  const packed = new Map();
  const put = (name, bytes) => {
    const small = brotliCompressSync(bytes);
    packed.set(name, small.length);
    writeFileSync(join(folder, name), bytes);
    writeFileSync(join(folder, `${name}.br`), small);
  };
  for (const { path, contents } of outputFiles) put(basename(path), Buffer.from(contents));

  const outputs = new Map(Object.entries(metafile.outputs).map(([path, output]) => [basename(path), output]));
  const [script, entry] = [...outputs].find(([, { entryPoint }]) => entryPoint === 'src/ui/main.tsx') ?? [];
  if (!script || !entry?.cssBundle) throw new Error('esbuild wrote no script or no style sheet for the dashboard');
  const style = basename(entry.cssBundle);
  /** What the entry loads at once. */
  const first = new Set([script]);
  for (const name of first) {
    for (const { path, kind } of outputs.get(name)?.imports ?? [])
      if (kind === 'import-statement') first.add(basename(path));
  }
  const preloads = [...first].slice(1).map((name) => `<link rel="modulepreload" href="${name}">`);
  const page = readFileSync(join(root, 'src/ui/index.html'), 'utf8')
    .replace('<!-- styles -->', `<link rel="stylesheet" href="${style}">`)
    .replace('<!-- scripts -->', [...preloads, `<script type="module" src="${script}"></script>`].join('\n    '));
  put('index.html', Buffer.from(page));
  put('icon.svg', readFileSync(join(root, 'src/ui/icon.svg')));

  const bytes = ['index.html', style, ...first].reduce((sum, name) => sum + packed.get(name), 0);
  if (bytes > FIRST_LOAD_BYTES)
    throw new Error(`the dashboard's first load is ${bytes} bytes compressed, more than ${FIRST_LOAD_BYTES}`);
  return { metafile, firstLoadBytes: bytes };
}

if (process.argv[1] && resolve(process.argv[1]) === fileURLToPath(import.meta.url)) {
  const { firstLoadBytes } = await buildUi(resolve(process.argv[2] ?? join(root, 'dist/ui')));
  console.log(`dashboard: ${(firstLoadBytes / 1024).toFixed(1)} KiB at first load`);
}
