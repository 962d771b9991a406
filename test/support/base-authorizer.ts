import { authorizerChain, groupAuthorizer, publicPathsAuthorizer } from '../../src/security/authz/authorizer.js';

/** The authorizer of a server without any policy: administrators may do everything, everybody may ask for its health. */
export const baseAuthorizer = authorizerChain([groupAuthorizer(['system:masters']), publicPathsAuthorizer]);
