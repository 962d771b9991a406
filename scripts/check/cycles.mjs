// Refuses import cycles in the source, the simulator and the chaos runs, including those of type imports, which the linter's rule ignores. Part of npm run check.
import { readdirSync, readFileSync } from 'node:fs';
import { posix } from 'node:path';

const files = ['src', 'test/simulator', 'test/chaos'].flatMap((root) =>
  readdirSync(root, { recursive: true, encoding: 'utf8' })
    .filter((file) => /\.tsx?$/.test(file))
    .map((file) => `${root}/${file}`),
);
const byModule = new Map(files.map((file) => [file.replace(/\.tsx?$/, '.js'), file]));
const importsOf = (file) =>
  [...readFileSync(file, 'utf8').matchAll(/from '(\.[^']+)'/g)].flatMap(
    ([, target]) => byModule.get(posix.join(posix.dirname(file), target)) ?? [],
  );

const done = new Set();
const path = [];
function visit(file) {
  if (done.has(file)) return;
  if (path.includes(file)) {
    console.log(`  ${[...path.slice(path.indexOf(file)), file].join(' -> ')}`);
    process.exitCode = 1;
    return;
  }
  path.push(file);
  for (const target of new Set(importsOf(file))) visit(target);
  path.pop();
  done.add(file);
}
for (const file of files) visit(file);
