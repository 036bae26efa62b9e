import quorum from './index.js';

export const { load, uri, path } = quorum;
export default quorum;
