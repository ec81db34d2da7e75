// Sends an entity's events in the transaction that saves it. It needs Outbox of docs/stacks/dotnet.md.
// Derive your context from EventContext, and your entities from EventSource. Then, inside InTransaction:
//
//     var sale = db.Add(new Sale { Total = 10 }).Entity;
//     sale.Raise(() => new("order.placed", new { sale.Id, sale.Total }, $"sale-{sale.Id}"));
//     await db.SaveChangesAsync();
//
// ExecuteUpdate and ExecuteDelete load no entity, so they send nothing.

using Microsoft.EntityFrameworkCore;

public record DomainEvent(string RoutingKey, object Message, string OrderingKey);

public abstract class EventSource
{
    // EF and System.Text.Json ignore a field.
    internal readonly Queue<Func<DomainEvent>> Pending = new();

    // The function is called after the save, when a new entity has its id.
    public void Raise(Func<DomainEvent> describe) => Pending.Enqueue(describe);
}

public abstract class EventContext(DbContextOptions options) : DbContext(options)
{
    public override async Task<int> SaveChangesAsync(
        bool acceptAllChangesOnSuccess, CancellationToken cancellationToken = default)
    {
        // The list is made first, because the save stops tracking deleted entities.
        var sources = SourcesWithEvents();
        if (sources.Count > 0 && (Database.CurrentTransaction is null || !acceptAllChangesOnSuccess))
            throw new InvalidOperationException("To send events, call SaveChangesAsync() inside InTransaction.");
        var rows = await base.SaveChangesAsync(acceptAllChangesOnSuccess, cancellationToken);
        foreach (var source in sources)
        {
            while (source.Pending.TryDequeue(out var describe))
            {
                var (routingKey, message, orderingKey) = describe();
                await this.Send(routingKey, message, orderingKey);
            }
        }
        return rows;
    }

    public override int SaveChanges(bool acceptAllChangesOnSuccess) => SourcesWithEvents().Count == 0
        ? base.SaveChanges(acceptAllChangesOnSuccess)
        : throw new InvalidOperationException("To send events, call SaveChangesAsync() inside InTransaction.");

    List<EventSource> SourcesWithEvents() =>
        [.. ChangeTracker.Entries<EventSource>().Select(entry => entry.Entity).Where(entity => entity.Pending.Count > 0)];
}
