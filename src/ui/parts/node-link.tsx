import type { JSX } from 'preact';
import { NODES } from '../kinds.js';
import { hrefTo } from '../router.js';
import { Link } from './small.js';
import { useAllowed } from './use-allowed.js';

/** Only a name for a user who may not see the node's page. */
export const NodeLink = ({ name }: { readonly name: string }): JSX.Element => (
  <Link to={useAllowed('list', NODES) ? hrefTo('nodes', name) : undefined}>{name}</Link>
);
