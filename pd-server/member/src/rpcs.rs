//! Implements the traits of gRPC services.

/// Implements the trait of a service with `async fn`s, as `async_trait` does.
///
/// For each call, the compiler proves that its future may move between threads, and so may everything that the service
/// owns. It remembers the proof only among functions without bounds, and the functions of the trait have bounds. So each
/// future is boxed in a function of its own. With `async_trait`, most of this crate's compile time went into these proofs.
#[macro_export]
macro_rules! rpcs {
    (impl $($api:ident)::+ for $service:ident;
        $($(#[$attribute:meta])*
        async fn $name:ident(&$this:ident, $request:tt: $asked:ty $(,)?) -> $answer:ty $body:block)*
    ) => {
        impl $service {
            $($(#[$attribute])*
            async fn $name(&$this, $request: $asked) -> $answer $body)*
        }

        impl $($api)::+ for $service {
            $(fn $name<'service, 'call>(
                &'service self,
                request: $asked,
            ) -> ::std::pin::Pin<::std::boxed::Box<dyn ::std::future::Future<Output = $answer> + Send + 'call>>
            where
                'service: 'call,
                Self: 'call,
            {
                fn boxed(service: &$service, request: $asked) -> ::futures::future::BoxFuture<'_, $answer> {
                    ::std::boxed::Box::pin($service::$name(service, request))
                }
                boxed(self, request)
            })*
        }
    };
}
