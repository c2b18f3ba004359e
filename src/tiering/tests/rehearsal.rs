//! A rehearsal beside production.

use super::*;
use crate::rehearsal::{OVERDUE_OBJECTS_MAX, convert};
use coreline_cluster::controller::mirrors::{Link, LinkState, MirrorChange};
use coreline_cluster::controller::object_store::production_of;
use coreline_cluster::controller::{ClusterImage, ConfigResource, MetadataRecord, RackSettings};
use coreline_io::objects::{Condition, ObjectError};
use futures_util::TryStreamExt;

/// Starts a rehearsal of a backup that has the offsets before `cut`.
fn rehearse(production: &Single, cut: i64) -> Single {
    let (broker, runtime) = (Broker::new(1, 4, -1), production.tiers.rt.clone());
    broker.batches.replace(production.broker.batches.borrow()[..(cut / RECORDS) as usize].to_vec());
    broker.starts.replace(vec![cut]);
    broker.view.set(View { index: (1 << 32) + 1, epoch: 100_000, ..broker.view.get() });
    let joined = production.join(&broker);
    let (store, jobs) = (Rc::new(joined.store.clone()), joined.jobs.clone());
    Single { tiers: Tiers::new(runtime, store, "rehearsal-0000002a-of-one", broker, jobs, small_options()), ..joined }
}

fn run_for(single: &Single, seconds: u32) {
    single.world.block_on(within(&single.tiers.rt, seconds * SECOND, Rc::clone(&single.tiers).run()));
}

#[test]
fn a_rehearsal_serves_the_backup_and_its_own_records_and_changes_nothing() {
    let production = Single::new(1, 0..40, small_options());
    let (before, rehearsal) = (production.bucket.borrow().objects.clone(), rehearse(&production, 42));
    (0..20).for_each(|time| rehearsal.broker.append(time));
    assert_eq!(rehearsal.world.block_on(rehearsal.tiers.obstacle_to_start(true)), Ok(None));
    run_for(&rehearsal, 60);
    assert_eq!((rehearsal.problems(), rehearsal.broker.start()), (String::new(), 42));
    // Production has other records from the cut on.
    let read = rehearsal.world.block_on(async {
        rehearsal.tiers.manifest(partition(0), 42).await?;
        let manifest = rehearsal.tiers.manifest(partition(0), 42).await?;
        rehearsal.tiers.read(partition(0), &manifest, 42, (1, true)).await
    });
    assert_eq!((read, rehearsal.read_all()), (Ok(None), Ok((0, production.broker.between(0, 42)))));

    rehearsal.world.block_on(async {
        assert!(rehearsal.tiers.delete_records(partition(0), 10).await.is_err());
        assert!(rehearsal.tiers.uploaded(partition(0)).await.is_err());
        let store = rehearsal.tiers.store();
        assert!(matches!(store.put("x", Vec::new(), Condition::Unique).await, Err(ObjectError::Refused(_))));
        assert!(matches!(store.delete("owner").await, Err(ObjectError::Refused(_))));
    });
    rehearsal.broker.view.set(View { is_deleted: true, is_tiered: false, ..rehearsal.broker.view.get() });
    run_for(&rehearsal, 60);
    assert_eq!(rehearsal.problems(), "");
    assert_eq!(production.bucket.borrow().objects, before);
}

#[test]
fn a_rehearsal_reports_a_log_that_fills_the_disk_and_a_store_that_it_cannot_use() {
    let production = Single::new(1, 0..16, small_options());
    let rehearsal = rehearse(&production, 32);
    (0..4 * OVERDUE_OBJECTS_MAX as i64).for_each(|time| rehearsal.broker.append(time));
    run_for(&rehearsal, 3);
    assert!(rehearsal.problems().contains("uploads nothing"), "{}", rehearsal.problems());
    assert_eq!(rehearsal.broker.start(), 32);

    production.bucket.borrow_mut().objects.retain(|key, _| !key.ends_with("/manifest"));
    assert!(matches!(rehearse(&production, 32).read_all(), Err(TierError::Blocked { .. })));
    production.bucket.borrow_mut().objects.clear();
    assert!(matches!(rehearse(&production, 32).read_all(), Err(TierError::Blocked { .. })));
    assert_eq!(production.keys(), [""; 0]);
}

#[test]
fn a_rehearsal_serves_what_production_has_uploaded_in_a_later_generation() {
    let production = Single::new(1, 0..16, small_options());
    let (bucket, id) = (&production.tiers.bucket, partition(0));
    production.world.block_on(async {
        let (mut manifest, version) = bucket.manifest(id).await.expect("readable").expect("a manifest");
        manifest.generation += 1;
        bucket.put_manifest(id, &mut manifest, Some(version)).await.expect("written");
    });
    assert_eq!(rehearse(&production, 32).read_all(), Ok((0, production.broker.between(0, 32))));
}

#[test]
fn the_metadata_of_a_rehearsal_have_another_id_and_neither_active_mirrors_nor_promised_racks() {
    let mut image = ClusterImage::default();
    image.cluster_id = "a-of-b".to_owned();
    for (name, state) in [("active", LinkState::Active), ("promoted", LinkState::Promoted)] {
        let link = Some(Box::new(Link { state, ..Link::default() }));
        image.apply(&MetadataRecord::Mirror(MirrorChange::Link(name.to_owned(), link)));
    }
    let (resource, name, value) = (ConfigResource::Broker(None), "min.insync.racks".to_owned(), Some("2".to_owned()));
    image.apply(&MetadataRecord::ConfigChanged { resource, name, value });
    convert(&mut image, 7, std::iter::empty());
    assert_eq!(RackSettings::default().of_topic(&image, &Default::default()).min, 1);
    assert_eq!(production_of(&image.cluster_id), Some("a-of-b"));
    let states = Vec::from_iter(image.mirrors.links.iter().map(|(name, link)| (name.as_str(), link.state)));
    assert_eq!(states, [("active", LinkState::Paused)]);
    assert_eq!(["a-of-b", "rehearsal-1-of-b", "rehearsal-clusters-of-b"].map(production_of), [None; 3]);
}

#[test]
fn whole_objects_are_read_from_any_offset_and_a_missing_one_is_named() {
    let single = Single::new(1, 0..40, small_options());
    let (bucket, id) = (&single.tiers.bucket, partition(0));
    let read_from = |from| {
        single.world.block_on(async {
            let (manifest, _) = bucket.manifest(id).await.expect("readable").expect("a manifest");
            let (mut records, mut lost) = (Vec::new(), Vec::new());
            let mut offset = from;
            let mut objects = std::pin::pin!(bucket.unread_objects(id, &manifest, from));
            while let Some((offsets, _, download)) = objects.try_next().await.expect("readable") {
                let end = offsets.end;
                match download.await.expect("readable") {
                    Ok(parts) => records.extend(parts.concat()),
                    Err(_) => lost.push((offset, end)),
                }
                offset = end;
            }
            (records, lost)
        })
    };
    assert_eq!(read_from(13), (single.broker.between(12, 80), Vec::new()));
    let first = single.data_keys().remove(0);
    single.bucket.borrow_mut().objects.remove(&first);
    assert_eq!(read_from(0), (single.broker.between(8, 80), vec![(0, 8)]));
}
