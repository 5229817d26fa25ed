//! The lab: watch replication, break it and rewind it in a browser.
//!
//! `lab/web/api.d.ts` is the JSON contract between the page and its sources.
