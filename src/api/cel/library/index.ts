/** All functions of Kubernetes 1.36's expression environments. */
import { FunctionRegistry, type FunctionTable } from '../functions.js';
import { authorizerLibrary } from './authorizer.js';
import { formatLibrary } from './format.js';
import { listExtensionsLibrary } from './list-extensions.js';
import { listsLibrary, setsLibrary } from './lists.js';
import { networkLibrary, urlLibrary } from './network.js';
import { optionalsLibrary } from './optionals.js';
import { quantityLibrary } from './quantity.js';
import { regexLibrary } from './regex.js';
import { semverLibrary } from './semver.js';
import { standardLibrary } from './standard.js';
import { stringsLibrary } from './strings.js';

let registry: FunctionRegistry | undefined;

/** Built on first use: most peers never meet an expression. */
export const kubernetesFunctions = (): FunctionRegistry => (registry ??= kubernetesFunctionsWith([]));

/** Builds the registry for an environment with additional functions. */
export function kubernetesFunctionsWith(more: readonly FunctionTable[]): FunctionRegistry {
  return new FunctionRegistry([
    ...standardLibrary,
    stringsLibrary,
    regexLibrary,
    listsLibrary,
    setsLibrary,
    optionalsLibrary,
    quantityLibrary,
    networkLibrary,
    urlLibrary,
    formatLibrary,
    authorizerLibrary,
    listExtensionsLibrary,
    semverLibrary,
    ...more,
  ]);
}
