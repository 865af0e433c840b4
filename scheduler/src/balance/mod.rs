//! Balances sizes and leaders. Both plans start from the state that will exist after all running operators
//! are done.
//!
//! Sizes:
//! 1. `targets` computes the target size of each store. `contents` sums up the data of each rule list, and
//!    `water_filling` shares it out.
//! 2. `fill` moves Regions from stores above their target to stores below it. No move overshoots a target.
//!    `bins` has the sizes of the stores meanwhile.
//! 3. `polish` adds moves that overshoot a target but bring both stores closer to theirs.
//! 4. `worth` drops the plan if it gains too little for the bytes that it moves.
//!
//! Leaders: `leaders` transfers one leadership at a time while two stores differ by two or more. If no Region
//! has voters on both stores, it uses a chain of transfers over other stores.
//!
//! Among Regions that serve equally well, both take those that are best for the load and for their table
//! (`merit`). When nothing else is left to do, `tables` finds a table that is still skewed, and `exchange`
//! and `leaders` spread it.

mod bins;
mod contents;
mod exchange;
mod fill;
mod leaders;
mod merit;
mod polish;
mod tables;
mod targets;
mod tiny;
mod water_filling;
mod worth;

pub(crate) use exchange::plan_tables;
pub(crate) use fill::{Move, PlanSize, leads, plan_sizes};
pub(crate) use leaders::{Planned, Transfer, plan_leaders, plan_table_leaders};
pub(crate) use tables::TableSpread;
pub(crate) use targets::Targets;
