// The declarations as CommonJS sees them. It is compiled, not run.
import quorum = require('sqlite-quorum/async');

export const client: quorum.Client = quorum.createClient({ url: 'app.db' });
