// An object's uid is not defaulted, because two missing uids would then be equal. Take a `Stored<T>` (src/api/object.ts).

/** Files that also get objects without a uid, and why the default does no harm there. */
const EXCEPTIONS = {
  'src/api/backups/namespace-plan.ts': "objects from a backup; no owner reference has the uid ''",
  'src/api/validation/batch.ts': 'the object of a request',
  'src/cluster/quarantine/record.ts': "an encoding; a record with the uid '' is read as having no object",
  'src/control/apiserver/fairness/fairness.ts': 'a response header; the built-in defaults are not stored',
  'src/control/apiserver/fairness/level.ts': 'a response header; the built-in defaults are not stored',
  'src/control/apiserver/http/collection-deletion.ts': "the precondition '' matches no object",
  'src/control/apiserver/webhooks/mutated-objects.ts': 'the object of a request',
};

const DEFAULTED =
  /metadata\??\.uid (?:\?\?|\|\|) ''|metadata: \{[^}]*\buid(?:: \w+)? = ''|\buid(?:: \w+)? = ''[^;]*\} =\s[^;]*\bmetadata\b/g;

export function uidProblems(file, text) {
  if (file in EXCEPTIONS) return [];
  return [...text.matchAll(DEFAULTED)].map(
    ({ index }) => `${file}:${text.slice(0, index).split('\n').length}: take a Stored<T> (see scripts/check/uids.mjs)`,
  );
}
