import { MASTERS_GROUP } from '../../../security/authn/user.js';

/** The user that components of this cluster act as when they have no certificate of their own at hand. */
export const SYSTEM_USER = Object.freeze({ name: 'system:skein', groups: [MASTERS_GROUP, 'system:authenticated'] });
