// A feature reads the objects of all namespaces only as sealed lists, which src/client/tenant-work.ts opens one namespace at a time
// under the supervisor. A kind counts as the users' unless it is listed here.

/** Only administrators and agents write these. */
const OF_THE_CLUSTER =
  /\b(?:NODES|NAMESPACES|PERSISTENTVOLUMES|STORAGECLASSES|CLUSTERROLES|CUSTOMRESOURCEDEFINITIONS|BACKUPSCHEDULES|BACKUPRESTORES|PROTECTIONS|REVOKED_PEERS)\b|'(?:nodes|persistentvolumes)'/;
const ONE_NAMESPACE = /namespace\b|\bselection\b/i;
const READS =
  /(\bsealed(?:Informer)?(?:<\w+>)?\(\s*(?:\w+\.)*)?\b(?:new Informer|informers\.of|listAll|(?:client|replica|store|reader|lookups|transaction|world)\s*\.(?:list|watch))(?:<\w+>)?\(([^)]+)\)/g;

/** By file: the number of other such reads, and why no namespace can harm another through them. */
const ALLOWED = {
  'backups/controllers/clean-up.ts': [1, 'it collects the names of claims'],
  'backups/controllers/path-restore.ts': [1, "an administrator's restore looks for the users of a path"],
  'backups/controllers/restore-controller.ts': [3, "the supervised step of an administrator's restore"],
  'compose/projects/controller.ts': [2, 'its controller has one key for each project, and only peers write them'],
  'federation/protection/readiness/rehearsal.ts': [2, 'the names of classes, and one sum of the requests of pods'],
  'federation/records/controller.ts': [4, 'its controller has one key for each namespace'],
  'federation/services/catalog.ts': [4, 'its controllers have one key for each namespace'],
  'federation/volumes/claim-puller.ts': [1, 'a list of snapshots on a disk'],
  'federation/volumes/node-transport.ts': [1, 'a list of snapshots on a disk'],
  'rotation/dependents.ts': [2, 'one check of each token and certificate, of which none may be left out'],
  'rotation/record.ts': [1, 'it compares the revisions of Secrets'],
  'workers/peer/ingress-objects.ts': [1, 'routes are passed on unread'],
};

export function tenantProblems(file, text) {
  if (!['src/features/', 'src/volumes/points/route/'].some((folder) => file.startsWith(folder))) return [];
  const open = [...text.matchAll(READS)].filter(
    ([, seal, what]) => !seal && !OF_THE_CLUSTER.test(what) && !ONE_NAMESPACE.test(what),
  );
  const [allowed] = ALLOWED[file.slice('src/features/'.length)] ?? [0];
  if (open.length <= allowed) return [];
  return open.map(([read]) => `${file}: ${read} reads all namespaces: seal it, or see scripts/check/tenants.mjs`);
}
