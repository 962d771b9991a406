// The bundle's software bill of materials, in CycloneDX. The packed package.json has no dependencies, so scanners need this to see any.
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/** The folders in node_modules of which esbuild has put code into an output. A package that was read but shaken out is not listed. */
export function bundledPackages(metafiles) {
  const folders = new Set();
  for (const output of metafiles.flatMap(({ outputs }) => Object.values(outputs))) {
    for (const [input, { bytesInOutput }] of Object.entries(output.inputs)) {
      const [folder] = /^node_modules\/(?:.*\/node_modules\/)?(?:@[^/]+\/)?[^/]+/.exec(input) ?? [];
      if (folder && bytesInOutput > 0) folders.add(folder);
    }
  }
  return [...folders].toSorted((a, b) => (a < b ? -1 : 1));
}

const purlOf = ({ name, version }) => `pkg:npm/${name.replace('@', '%40')}@${version}`;

function componentOf(about, integrity = '') {
  const { name, version, license } = about;
  const [, sha512] = /^sha512-(.+)$/.exec(integrity) ?? [];
  return {
    type: 'library',
    'bom-ref': purlOf(about),
    name,
    version,
    purl: purlOf(about),
    ...(typeof license === 'string' ? { licenses: [{ expression: license }] } : {}),
    ...(sha512 ? { hashes: [{ alg: 'SHA-512', content: Buffer.from(sha512, 'base64').toString('hex') }] } : {}),
  };
}

/** Debian's source packages of Buildah and its libraries, if the bundle has them. */
function buildahComponents(root) {
  if (!existsSync(join(root, 'bundle/native/buildah'))) return [];
  const lock = readFileSync(join(root, 'packaging/buildah.lock'), 'utf8');
  return Array.from(lock.matchAll(/^source .*\/([^/_]+)_([^/_]+)\.dsc$/gm), ([, name, version]) => {
    const purl = `pkg:deb/debian/${name}@${encodeURIComponent(version)}?arch=source`;
    return { type: name.endsWith('buildah') ? 'application' : 'library', 'bom-ref': purl, name, version, purl };
  });
}

/** Has no timestamp and no serial number: the same commit gives the same bytes. */
export function sbomOf(root, folders) {
  const read = (path) => JSON.parse(readFileSync(join(root, path), 'utf8'));
  const { packages: locked } = read('package-lock.json');
  const components = folders.map((folder) => componentOf(read(`${folder}/package.json`), locked[folder]?.integrity));
  return {
    bomFormat: 'CycloneDX',
    specVersion: '1.5',
    version: 1,
    metadata: { component: { ...componentOf(read('package.json')), type: 'application' } },
    // One version of a package can be installed in several places.
    components: [
      ...new Map(components.map((component) => [component.purl, component])).values(),
      ...buildahComponents(root),
    ],
  };
}
