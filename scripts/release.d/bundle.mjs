// Makes `bundle/`: the program with all packages in it, as few files that need no node_modules. `npm pack` ships it, and so do
// the archives of scripts/release. It holds the versions of package-lock.json, whatever registry it is installed from.
//
// Modules keep their places as far as they can be seen: what a module finds beside itself by `import.meta.url` (data, workers)
// is at the same path under `bundle/` as under `src/`.
import { createHash } from 'node:crypto';
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { basename, dirname, join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { buildUi } from '../build-ui.mjs';
import { bundledPackages, sbomOf } from './sbom.mjs';
import { checkPatchedVersions } from './patched-versions.mjs';

const root = dirname(dirname(dirname(fileURLToPath(import.meta.url))));
const source = join(root, 'src');
const target = join(root, 'bundle');

const sources = readdirSync(source, { recursive: true, encoding: 'utf8' })
  .filter((file) => file.endsWith('.ts') && !file.startsWith('ui/'))
  .map((file) => join(source, file));

/** The program, and what it starts as workers. */
const entries = [join(source, 'cli/main.ts')];
for (const file of sources) {
  for (const [, name] of readFileSync(file, 'utf8').matchAll(/new URL\('(\.[^']+)\.js', import\.meta\.url\)/g)) {
    entries.push(join(dirname(file), `${name}.ts`));
  }
}

const HERE = 'import.meta.url';
/** Where a module of `src` would be, told from wherever esbuild puts its code. */
const placeOf = (file) =>
  `new URL(${JSON.stringify(relative(source, file).replace(/\.ts$/, '.js'))}, ` +
  `${HERE}.slice(0, ${HERE}.lastIndexOf('/bundle/') + 8)).href`;

/** Packages that are loaded when they are first needed: files of their own, not text in everybody's memory. */
const rare = new Set();
const placeOfRare = (name) => `packages/${name.replaceAll('/', '-').replace('@', '')}`;

const ownModules = {
  name: 'own-modules',
  setup({ onLoad }) {
    onLoad({ filter: /\.ts$/ }, ({ path }) => {
      const text = readFileSync(path, 'utf8');
      if (!path.startsWith(source) || !text.includes(HERE)) return undefined;
      const required = text.replaceAll(/createRequire\(import\.meta\.url\)\('([^']+)'\)/g, (_, name) => {
        rare.add(name);
        return `require(SKEIN_BUNDLE + ${JSON.stringify(`${placeOfRare(name)}.cjs`)})`;
      });
      return { contents: required.replaceAll(HERE, placeOf(path)), loader: 'ts' };
    });
  },
};

/** Packages that look for files beside themselves; the files are copied below. */
const BESIDE = {
  'classic-level/binding.js':
    "module.exports = require('node-gyp-build')(require('node:path').join(SKEIN_BUNDLE, 'native'))",
};
const besides = {
  name: 'files-of-packages',
  setup({ onLoad, onResolve }) {
    onLoad({ filter: /classic-level\/binding\.js$/ }, () => ({ contents: BESIDE['classic-level/binding.js'] }));
    // It needs a polyfill that it does not import, and esbuild keeps no order among chunks that do not import each other.
    onLoad({ filter: /tsyringe\/dist\/cjs\/index\.js$/ }, ({ path }) => ({
      contents: `'use strict';require('reflect-metadata');${readFileSync(path, 'utf8')}`,
    }));
    // It imports its own CommonJS modules lazily, and in a bundle those would have only a default export.
    onLoad({ filter: /systeminformation\/dist\/.*\.js$/ }, ({ path }) => ({
      contents: readFileSync(path, 'utf8').replaceAll(/await import\((?=['"]\.)/g, 'require('),
    }));
    // dockerode's sessions with BuildKit, which skein never opens: less to read for all that does not speak gRPC itself.
    onResolve({ filter: /^@grpc\/(grpc-js|proto-loader)$/ }, ({ path, kind }) =>
      path.endsWith('proto-loader') || kind !== 'entry-point' ? { path: 'grpc', namespace: 'empty' } : undefined,
    );
    // Nor does it build with BuildKit or from a directory, for which dockerode needs these.
    onResolve({ filter: /^(protobufjs|tar-fs|@balena\/dockerignore)$/ }, ({ path, importer }) =>
      importer.includes('/dockerode/') ? { path, namespace: 'empty' } : undefined,
    );
    // Engines behind SSH are never reached either.
    onResolve({ filter: /^ssh2$/ }, ({ path, importer }) =>
      importer.includes('/docker-modem/') ? { path, namespace: 'empty' } : undefined,
    );
    onLoad({ filter: /.*/, namespace: 'empty' }, () => ({ contents: 'module.exports = {}' }));
    // Its entry for Node.js loads a native helper if it finds one, which the tests would have and users would not.
    onResolve({ filter: /^msgpackr$/ }, () => ({ path: join(root, 'node_modules/msgpackr/index.js') }));
    // Faster versions of what their packages have in JavaScript too, compiled at installation.
    onResolve({ filter: /^cpu-features$|sshcrypto\.node$/ }, ({ path }) => ({
      path,
      external: true,
    }));
  },
};

/** An `import` of it evaluates all that it exports, even a whole client of WebSockets; `require` leaves that until it is used. */
const lazyHttp = {
  name: 'lazy-http',
  setup({ onLoad, onResolve }) {
    onResolve({ filter: /^(node:)?http$/ }, ({ kind }) =>
      kind === 'import-statement' ? { path: 'http', namespace: 'required' } : undefined,
    );
    onLoad({ filter: /.*/, namespace: 'required' }, () => ({ contents: "module.exports = require('node:http')" }));
  },
};

/** @satisfies {import('esbuild').BuildOptions} */
const options = {
  bundle: true,
  platform: 'node',
  target: 'node26',
  // Names of classes and functions are seen in logs and metrics.
  minifySyntax: true,
  minifyWhitespace: true,
  legalComments: 'none',
  metafile: true,
  logLevel: 'warning',
  absWorkingDir: root,
  outdir: target,
};
checkPatchedVersions(root);
rmSync(target, { recursive: true, force: true });
const { metafile } = await build({
  ...options,
  entryPoints: entries,
  outbase: source,
  chunkNames: 'code/[name]-[hash]',
  splitting: true,
  sourcemap: 'external',
  sourcesContent: false,
  format: 'esm',
  banner: {
    js: [
      `import{createRequire as $createRequire}from'node:module';import{fileURLToPath as $path}from'node:url';`,
      `const require=$createRequire(${HERE}),SKEIN_BUNDLE=$path(${HERE}.slice(0,${HERE}.lastIndexOf('/bundle/')+8)),`,
      `__dirname=SKEIN_BUNDLE,__filename=SKEIN_BUNDLE+'x.js';`,
    ].join(''),
  },
  plugins: [ownModules, besides, lazyHttp],
});

/** The script of src/cli/everyday.ts: a function of its own URL, in ASCII, without the other commands. */
const everyday = readFileSync(join(source, 'cli/everyday.ts'), 'utf8').split('EVERYDAY =')[1].split("'")[1].split(' ');
const onlyEveryday = {
  name: 'only-everyday',
  setup({ onLoad, onResolve }) {
    onResolve({ filter: /^\.\/commands\// }, ({ path, importer }) =>
      basename(importer) !== 'program.ts' || everyday.includes(basename(path, '.js'))
        ? undefined
        : { path, namespace: 'empty' },
    );
    onLoad({ filter: /\/(yaml|web-sockets)\.ts$/ }, ({ path }) => ({
      contents: readFileSync(path, 'utf8').replaceAll('createRequire(import.meta.url)', 'require'),
      loader: 'ts',
    }));
  },
};
const { metafile: ofEveryday } = await build({
  ...options,
  entryPoints: [{ in: join(source, 'cli/start.ts'), out: 'cli/everyday' }],
  outExtension: { '.js': '.cjs' },
  sourcemap: 'external',
  sourcesContent: false,
  format: 'cjs',
  supported: { 'dynamic-import': false },
  define: { [HERE]: '$url' },
  banner: {
    js: [
      `(function($url){'use strict';const require=process.getBuiltinModule('module').createRequire($url),`,
      `SKEIN_BUNDLE=require('node:url').fileURLToPath(new URL('..',$url));`,
    ].join(''),
  },
  footer: { js: '})' },
  plugins: [onlyEveryday, ownModules, besides],
});
// esbuild leaves other characters in regular expressions.
const script = join(target, 'cli/everyday.cjs');
const escaped = (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, '0')}`;
writeFileSync(script, readFileSync(script, 'utf8').replaceAll(/[\u0080-\uffff]/g, escaped));

// The source maps are not shipped. scripts/test reads them to learn which source a test has run.
const maps = join(root, 'dist/source-maps');
rmSync(maps, { recursive: true, force: true });
for (const file of Object.keys({ ...metafile.outputs, ...ofEveryday.outputs }).filter((name) =>
  name.endsWith('.map'),
)) {
  cpSync(join(root, file), join(maps, relative('bundle', file)));
  rmSync(join(root, file));
}
const { metafile: ofRare } = await build({
  ...options,
  entryPoints: [...rare].map((name) => ({ in: name, out: placeOfRare(name) })),
  format: 'cjs',
  outExtension: { '.js': '.cjs' },
  plugins: [besides],
});

const { metafile: ofDashboard } = await buildUi(join(target, 'ui'));
cpSync(join(source, 'api/data'), join(target, 'api/data'), { recursive: true });
// Buildah is there only after scripts/fetch-buildah, because npm's `prepare` downloads nothing.
for (const folder of ['bin', 'shell', 'lua', 'buildah']) {
  const from = join(root, 'native', folder);
  const filter = (path) => !basename(path).startsWith('.');
  if (existsSync(from)) cpSync(from, join(target, 'native', folder), { recursive: true, filter });
}
for (const machine of ['linux-x64', 'linux-arm64']) {
  const from = join(root, 'node_modules/classic-level/prebuilds', machine);
  cpSync(from, join(target, 'native/prebuilds', machine), { recursive: true });
}
const wasm = 'automerge_wasm_bg.wasm';
cpSync(join(root, 'node_modules/@automerge/automerge/dist/cjs', wasm), join(target, 'packages', wasm));

/** Tells builds of one version apart. */
const hash = createHash('sha256');
for (const file of readdirSync(target, { recursive: true, encoding: 'utf8' }).sort((a, b) => (a < b ? -1 : 1))) {
  const path = join(target, file);
  if (statSync(path).isFile()) hash.update(`${file}\n`).update(readFileSync(path));
}
writeFileSync(join(target, 'build'), `${hash.digest('hex').slice(0, 8)}\n`);

const packages = bundledPackages([metafile, ofRare, ofDashboard]);
writeFileSync(join(target, 'sbom.cdx.json'), `${JSON.stringify(sbomOf(root, packages), null, 2)}\n`);

const licences = packages.map((folder) => {
  const about = JSON.parse(readFileSync(join(root, folder, 'package.json'), 'utf8'));
  const file = readdirSync(join(root, folder)).find((name) => /^(licen[cs]e|copying)/i.test(name));
  const text = file ? readFileSync(join(root, folder, file), 'utf8').trim() : `Licence: ${about.license}`;
  return `${about.name} ${about.version}\n\n${text}\n`;
});
mkdirSync(target, { recursive: true });
writeFileSync(join(target, 'LICENSES.txt'), licences.join(`\n${'-'.repeat(80)}\n\n`));
