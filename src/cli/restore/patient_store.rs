//! Repeats the requests of a restore during an outage of the object store. A refusal is final, and is returned at once.

use bytes::Bytes;
use coreline_io::objects::{Condition, ObjectError, ObjectStore, Response, Version};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

const ATTEMPTS: usize = 10;
const PAUSE: Duration = if cfg!(test) { Duration::ZERO } else { Duration::from_secs(1) };

/// A conditional write whose first response was lost ends in a conflict, after which callers read the object again.
pub(crate) struct Patient(pub(crate) Rc<dyn ObjectStore>);

impl Patient {
    fn repeat<T: 'static>(
        &self,
        key: &str,
        request: impl Fn(&dyn ObjectStore, &str) -> Response<T> + 'static,
    ) -> Response<T> {
        let (store, key) = (Rc::clone(&self.0), key.to_owned());
        Box::pin(async move {
            for _ in 1..ATTEMPTS {
                match request(&*store, &key).await {
                    Err(ObjectError::Unavailable(_)) => tokio::time::sleep(PAUSE).await,
                    result => return result,
                }
            }
            request(&*store, &key).await
        })
    }
}

impl ObjectStore for Patient {
    fn get(&self, key: &str, range: Option<Range<u64>>) -> Response<Option<(Bytes, Version)>> {
        self.repeat(key, move |store, key| store.get(key, range.clone()))
    }

    fn put(&self, key: &str, parts: Vec<Bytes>, condition: Condition) -> Response<Version> {
        self.repeat(key, move |store, key| store.put(key, parts.clone(), condition.clone()))
    }

    fn list(&self, folder: &str) -> Response<Vec<String>> {
        self.repeat(folder, |store, folder| store.list(folder))
    }

    fn delete(&self, key: &str) -> Response<()> {
        self.repeat(key, |store, key| store.delete(key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    #[test]
    fn only_an_outage_is_tried_again() {
        let directory = tempfile::tempdir().expect("a directory");
        let url = (coreline_config::tiering::URL.to_owned(), format!("file://{}", directory.path().display()));
        let config = coreline_config::BrokerConfig::from_settings([url]).expect("valid");
        let patient = Patient(crate::tier::StoreSettings::store(&config).expect("a store"));
        let (outage, refusal) = (ObjectError::Unavailable("503".to_owned()), ObjectError::Refused("403".to_owned()));
        for (error, expected) in [(outage, ATTEMPTS), (refusal, 1), (ObjectError::Conflict, 1)] {
            let attempts = Rc::new(Cell::new(0));
            let (counted, returned) = (Rc::clone(&attempts), error.clone());
            let response = patient.repeat::<()>("key", move |_, _| {
                counted.set(counted.get() + 1);
                Box::pin(std::future::ready(Err(returned.clone())))
            });
            assert_eq!(crate::tier::block_on(async { Ok(response.await) }), Ok(Err(error)));
            assert_eq!(attempts.get(), expected);
        }
    }
}
