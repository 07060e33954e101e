// Asks the first questions while the browser loads the other modules. With thousands of shards the status takes as long as they do.

import { prefetch } from './api.js';

const opensOverview = /^#?\/?(overview)?(\?|$)/.test(location.hash);

prefetch('WhoAmI').then((session) => session?.monitor && opensOverview && prefetch('Status'));
